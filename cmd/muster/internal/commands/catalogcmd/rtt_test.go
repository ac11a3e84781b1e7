package catalogcmd

import (
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

func TestRTT(t *testing.T) {
	const far = `{"Node":"far","Segment":"","Coord":{"Vec":[0.01,0,0,0,0,0,0,0],"Error":1,"Adjustment":0.0001,"Height":0.0002}}`
	const own = `{"Node":"n1","Segment":"","Coord":{"Vec":[0,0,0,0,0,0,0,0],"Error":1,"Adjustment":0.0001,"Height":0.0002}}`
	responses := map[string]clitest.Response{
		"GET /v1/agent/self":             {Body: `{"Config":{"NodeName":"n1","Datacenter":"dc1"}}`},
		"GET /v1/coordinate/nodes":       {Body: "[" + far + "," + own + `,{"Node":"odd","Coord":{"Vec":[1]}}]`},
		"GET /v1/coordinate/datacenters": {Body: `[{"Datacenter":"dc1","AreaID":"wan","Coordinates":[` + own + `]},{"Datacenter":"dc2","AreaID":"wan","Coordinates":[` + far + `]}]`},
	}
	for _, test := range []struct {
		args []string
		want clitest.Want
	}{
		{[]string{"far"}, clitest.Want{Out: "Estimated far <-> n1 rtt: 10.600 ms (using LAN coordinates)\n"}},
		{[]string{"n1", "Far"}, clitest.Want{Out: "Estimated n1 <-> Far rtt: 10.600 ms (using LAN coordinates)\n"}},
		{[]string{"-wan", "far.dc2"}, clitest.Want{Out: "Estimated far.dc2 <-> n1.dc1 rtt: 10.600 ms (using WAN coordinates)\n"}},
		{[]string{"gone"}, clitest.Want{Err: `no network coordinate for node "gone"`, Code: 1}},
		{[]string{"odd"}, clitest.Want{Err: `the coordinates of "odd" and "n1" cannot be compared`, Code: 1}},
		{nil, clitest.Want{Err: "too few arguments", Code: 1}},
	} {
		stub := clitest.NewAgent(t, responses)
		runLine("", clitest.ConnectTo(stub, 1, append([]string{"rtt"}, test.args...))...).Check(t, test.want)
	}
}
