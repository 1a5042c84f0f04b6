// Measures how long a timer has to wait for the event loop.
import { createHistogram } from 'node:perf_hooks'

/**
 * Returns a function that gives the p99 of the gaps between the calls of a timer of 1 ms. `delay` is their length.
 * `busy` is the part that the process has worked, without the time in which the servers had the CPUs.
 */
export function watchTurns() {
  const [delay, busy] = [createHistogram(), createHistogram()]
  const read = () => {
    const { user, system } = process.cpuUsage()
    return { wall: Math.round(performance.now() * 1000), cpu: user + system }
  }
  let before = read()
  setInterval(() => {
    const now = read()
    delay.record(Math.max(now.wall - before.wall, 1))
    busy.record(Math.max(Math.min(now.cpu - before.cpu, now.wall - before.wall), 1))
    before = now
  }, 1)
  return () => ({ delay: delay.percentile(99) / 1000, busy: busy.percentile(99) / 1000 })
}
