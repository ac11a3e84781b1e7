package zookeeper

import (
	"net"
	"testing"

	"github.com/muster-sd/muster/internal/limit/memory"
)

func TestWatchesOfOneAddressLeaveRoomForOthers(t *testing.T) {
	quota := memory.NewAgentBudget(func() memory.Limit { return memory.Limit{Bytes: 128 << 20} }).Clients()
	take := func(host byte, port int) error {
		return quota.Take(watchGroup(&net.TCPAddr{IP: net.IPv4(192, 0, 2, host), Port: port}), 1<<20)
	}
	for port := 1; take(1, port) == nil; port++ {
	}
	if err := take(2, 1); err != nil {
		t.Error(err)
	}
	for host := range byte(100) {
		_ = take(host, 1)
	}
	if u := quota.Usage(); u.Bytes > u.Capacity/8*7 {
		t.Errorf("the watches of many addresses take %d of %d bytes", u.Bytes, u.Capacity)
	}
}
