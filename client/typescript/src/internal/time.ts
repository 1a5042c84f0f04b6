// Times are unix milliseconds and durations are milliseconds, unless a name says otherwise.
export const SECOND = 1000
export const MINUTE = 60 * SECOND
export const HOUR = 60 * MINUTE
export const DAY = 24 * HOUR

export const minutes = (time: number): number => Math.floor(time / MINUTE)
