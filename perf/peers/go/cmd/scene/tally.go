// The figures of one kind of call at one client.

package main

import (
	"slices"
	"sync"
	"time"
)

type call struct {
	began, ended time.Time
	err          error
}

type tally struct {
	client, kind string
	mutex        sync.Mutex
	calls        []call
}

type figures struct {
	Client    string `json:"client"`
	Kind      string `json:"kind"`
	Failed    int    `json:"failed"`
	LongestMS int64  `json:"longest_ms"`
	UsualMS   int64  `json:"usual_ms"`
	// Error is that of the first failed call.
	Error string `json:"error"`
}

func (t *tally) add(began time.Time, err error) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	t.calls = append(t.calls, call{began, time.Now(), err})
}

// addSpan records a call that took from one time to the other, unless they are in the wrong order.
func (t *tally) addSpan(began, ended time.Time) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	if ended.After(began) {
		t.calls = append(t.calls, call{began, ended, nil})
	}
}

// figures counts a failed call as a wait until a later call succeeds. So a quick refusal is no better than a slow answer.
func (t *tally) figures(end time.Time) figures {
	result := figures{Client: t.client, Kind: t.kind}
	slices.SortFunc(t.calls, func(a, b call) int { return b.began.Compare(a.began) })
	var waits []int64
	nextSuccess := end
	for _, it := range t.calls {
		if it.err != nil {
			result.Failed, result.Error = result.Failed+1, it.err.Error()
			if nextSuccess.After(it.ended) {
				it.ended = nextSuccess
			}
		} else if it.ended.Before(nextSuccess) {
			nextSuccess = it.ended
		}
		waits = append(waits, it.ended.Sub(it.began).Milliseconds())
	}
	if slices.Sort(waits); len(waits) > 0 {
		// The usual wait is the 10th percentile, because an outage can take most of a run.
		result.LongestMS, result.UsualMS = waits[len(waits)-1], waits[len(waits)/10]
	}
	return result
}
