/** The part of Sentry's state that follows asynchronous calls. `Sentry.init` sets it. */
interface SentryState {
  acs?: { withIsolationScope?: (run: () => Promise<void>) => Promise<void> }
}

/** Sentry keeps its state in a global variable, under its version, so that other packages need not import it. */
function findSentry(): SentryState | undefined {
  const carrier = (globalThis as { __SENTRY__?: { version?: string } & Record<string, SentryState> }).__SENTRY__
  return carrier?.version ? carrier[carrier.version] : undefined
}

/** Runs a job in its own scope, if the application uses Sentry. Otherwise a report could name another job's user. */
export function inOwnSentryScope(job: () => Promise<void>): Promise<void> {
  const strategy = findSentry()?.acs
  return strategy?.withIsolationScope ? strategy.withIsolationScope(job) : job()
}
