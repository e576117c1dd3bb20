package codec

import (
	"encoding/json"
	"fmt"
	"testing"

	"raftwire/perf/peers/drivers"
	"raftwire/perf/peers/pb"
	. "raftwire/perf/peers/testkit"
)

// The benchmark must count etcd's allocations and add none.
func TestBenchAllocations(t *testing.T) {
	decode := map[string]float64{"3.6": 10, "3.7": 39}[pb.Version]
	for what, want := range map[string]float64{"encode": 0, "decode": decode} {
		line := fmt.Sprintf(`{"op":"bench","what":%q,"entries":8,"bytes":100,"duration_ms":5}`, what)
		answer := Must(json.Marshal(drivers.Serve(Codec{}, []byte(line))))
		var got drivers.Measured
		Check(json.Unmarshal(answer, &got))
		// The runtime may allocate a little for itself meanwhile.
		if got.Messages == 0 || got.AllocsPerMessage < want || got.AllocsPerMessage > want+0.2 {
			t.Errorf("%s: %s", what, answer)
		}
	}
}
