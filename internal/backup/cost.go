package backup

import "time"

// runRequests is how many requests a scheduled run makes besides writing its files.
const runRequests = 10

// LeastUpload is about what a backup of an empty cluster uploads.
const LeastUpload = 8 << 10

// EstimateRequests returns about how many requests to a bucket it takes to write one scheduled backup of a busy
// cluster, and to prune it. groups includes the control group.
func EstimateRequests(groups int, uploadBytes int64) (write, prune int64) {
	const ringSecretsSummaryAndList = 4
	rowsAndBodies := int64(2*groups-1) + uploadBytes/ObjectBytes
	files := ringSecretsSummaryAndList + rowsAndBodies
	return runRequests + files, 1 + 2*files // A deletion lists the file's versions first.
}

// EstimateWatchRequests returns about how many requests one node's [Watch] makes in a period.
func EstimateWatchRequests(period time.Duration) int64 {
	const writeRequests = 6
	return int64(period/ReadCheck + writeRequests*(period/WriteCheck))
}
