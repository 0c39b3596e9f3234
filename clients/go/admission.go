package thalweg

import "time"

const (
	// Bytes per second until the first measurement.
	firstRate = 32 << 10
	// The most that one answer multiplies the limits by. Traffic shapers let a short burst pass at full speed.
	growthMax = 8
	// The delay of fewer bytes says nothing about the rate.
	sampleBytesMin = 16 << 10
	// So many failed calls in a row are an outage, which the whole buffer is meant to bridge.
	outageCalls = 3
	patienceMax = 20 * time.Second
)

// admission measures the rate at which requests are answered, so that no record spends its timeout in the buffer.
type admission struct {
	horizon time.Duration
	// How long a node may leave a request unanswered. The rest of a record's time is for other nodes.
	patience time.Duration
	// The bytes of all answered requests.
	delivered   int64
	rate        float64
	isSlow      bool
	failedCalls int
}

func newAdmission(timeout time.Duration) admission {
	horizon := max(timeout/3, time.Second)
	return admission{horizon: horizon, patience: min(horizon, patienceMax), rate: firstRate}
}

// bufferBytes returns the size above which a blocking send waits.
func (a *admission) bufferBytes(most int) int {
	if a.failedCalls >= outageCalls && !a.isSlow {
		return most
	}
	return int(min(a.rate*a.horizon.Seconds(), float64(most)))
}

// requestBytes returns the size of a request that arrives well within the patience.
func (a *admission) requestBytes(most uint32) int {
	return int(min(a.rate*a.patience.Seconds()/2, float64(most)))
}

// answered notes the answer to a request that was sent `elapsed` ago, when `delivered` was `deliveredBefore`.
func (a *admission) answered(bytes int, deliveredBefore int64, elapsed time.Duration) {
	a.failedCalls = 0
	a.delivered += int64(bytes)
	sample := a.delivered - deliveredBefore
	quick := a.patience / growthMax
	if rate := float64(sample) / max(elapsed, quick).Seconds(); rate > a.rate || elapsed > quick && sample >= sampleBytesMin {
		a.rate, a.isSlow = rate, elapsed > quick
	}
}

// stalled notes that the patience has run out, perhaps because the line has become slower.
func (a *admission) stalled(unanswered []*putRequest) {
	bytes := 0
	for _, request := range unanswered {
		bytes += request.bytes
	}
	if float64(bytes) > firstRate*a.patience.Seconds()/4 {
		a.rate, a.isSlow = min(a.rate, firstRate), true
	}
}
