<?php
// Predis as a Sentinel client. sentinel-clients.ts describes its argument, input and output.

error_reporting(E_ALL & ~E_DEPRECATED);
require 'Predis/Autoloader.php';
Predis\Autoloader::register();

function connect(object $setup): Predis\Client
{
    $timeouts = $setup->hasTimeouts ? ['read_write_timeout' => 3] : [];
    return new Predis\Client(array_map(fn ($port) => "tcp://127.0.0.1:$port", $setup->ports), [
        'replication' => 'sentinel',
        'service' => $setup->name,
        'parameters' => ['password' => $setup->password, ...$timeouts],
    ]);
}

$setup = json_decode($argv[1]);
// A client reads from a replica until its first write.
$master = connect($setup);
$replica = connect($setup);

while (($line = fgets(STDIN)) !== false) {
    [$key, $value] = explode(' ', trim($line));
    try {
        $master->set($key, $value);
        $port = $master->getConnection()->getCurrent()->getParameters()->port;
        echo "$port {$replica->get($key)}\n";
    } catch (Predis\PredisException $error) {
        echo "error {$error->getMessage()}\n";
    }
}
