# redis-rb as a Sentinel client. sentinel-clients.ts describes its argument, input and output.

require 'json'
require 'redis'

setup = JSON.parse(ARGV[0])
master, replica = %i[master slave].map do |role|
  sentinels = setup['ports'].map { |port| { host: '127.0.0.1', port: port } }
  url = "redis://#{setup['name']}"
  Redis.new(url: url, sentinels: sentinels, role: role, password: setup['password'])
end

$stdout.sync = true
$stdin.each_line do |line|
  key, value = line.split
  master.set(key, value)
  puts "#{master.connection[:port]} #{replica.get(key)}"
rescue Redis::BaseError => e
  puts "error #{e.inspect}"
end
