// The benchmarks print their results as Markdown tables.

/** Returns the median and the range. */
export function summary(values, digits = 0) {
  const form = { minimumFractionDigits: digits, maximumFractionDigits: digits }
  const sorted = values.toSorted((a, b) => a - b).map((value) => value.toLocaleString('en', form))
  return `${sorted[sorted.length >> 1]} (${sorted[0]} to ${sorted.at(-1)})`
}

export const row = (...cells) => console.log(`| ${cells.join(' | ')} |`)
