# Sidekiq on its defaults, for test/clients/job-queues.release.test.ts, which describes the roles.

require 'sidekiq'
require 'sidekiq/api'

class NoteJob
  include Sidekiq::Worker

  def perform(number)
    File.write(ENV.fetch('DONE_FILE'), "#{number}\n", mode: 'a')
  end
end

def wait_until(what)
  1200.times { yield ? return : sleep(0.1) }
  abort "timed out waiting for #{what}"
end

case ARGV[0]
when 'add'
  (ARGV[1].to_i...ARGV[2].to_i).each { |number| NoteJob.perform_async(number) }
when 'example'
  NoteJob.perform_async('now')
  NoteJob.perform_in(3600, 'later')
  Sidekiq::Client.push_bulk('class' => NoteJob, 'args' => [['first'], ['second']])
  abort 'the job is not scheduled' unless Sidekiq::ScheduledSet.new.size == 1
  Sidekiq::ScheduledSet.new.first.add_to_queue
  done = -> { File.read(ENV.fetch('DONE_FILE')).split.sort }
  wait_until('the jobs') { done.call == %w[first later now second] }
  wait_until('the heartbeat') { Sidekiq::ProcessSet.new.size == 1 }
  wait_until('the statistics') { Sidekiq::Stats.new.processed >= 4 }
end
