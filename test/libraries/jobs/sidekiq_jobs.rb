# Sidekiq on its defaults, for test/clients/job-queues.release.test.ts, which describes the roles.

require 'sidekiq'
require 'sidekiq/api'

class NoteJob
  include Sidekiq::Worker

  def perform(number)
    File.write(ENV.fetch('DONE_FILE'), "#{number}\n", mode: 'a')
  end
end

class FailingJob
  include Sidekiq::Worker

  def perform
    raise 'out of paint'
  end
end

def wait_until(what)
  1200.times do
    result = yield
    return result if result

    sleep 0.1
  end
  abort "timed out waiting for #{what}"
end

case ARGV[0]
when 'add'
  queues = ENV.fetch('QUEUES', 'default').split(',')
  (ARGV[1].to_i...ARGV[2].to_i).each do |number|
    NoteJob.set(queue: queues[number % queues.size]).perform_async(number)
  end
when 'example'
  NoteJob.perform_async('now')
  NoteJob.perform_in(3600, 'later')
  Sidekiq::Client.push_bulk('class' => NoteJob, 'args' => [['first'], ['second']])
  abort 'the job is not scheduled' unless Sidekiq::ScheduledSet.new.size == 1
  Sidekiq::ScheduledSet.new.first.add_to_queue
  NoteJob.perform_in(1, 'soon')
  done = -> { File.read(ENV.fetch('DONE_FILE')).split.sort }
  wait_until('the jobs') { done.call == %w[first later now second soon] }
  id = FailingJob.perform_async
  wait_until('the failure') { Sidekiq::RetrySet.new.find_job(id) }.retry
  wait_until('the second failure') { Sidekiq::RetrySet.new.find_job(id) }.kill
  abort 'the job is not dead' unless Sidekiq::DeadSet.new.map(&:jid) == [id]
  wait_until('the heartbeat') { Sidekiq::ProcessSet.new.size == 1 }
  wait_until('the statistics') { Sidekiq::Stats.new.processed >= 4 }
end
