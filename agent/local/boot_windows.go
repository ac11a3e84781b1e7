package local

import (
	"strconv"

	"golang.org/x/sys/windows/registry"
)

// bootID returns a string that changes at each boot of the host. It is empty if the host provides
// none. Unlike the boot time, Windows's count of boots does not change when the clock is set.
func bootID() string {
	key, err := registry.OpenKey(registry.LOCAL_MACHINE,
		`SYSTEM\CurrentControlSet\Control\Session Manager\Memory Management\PrefetchParameters`, registry.QUERY_VALUE)
	if err != nil {
		return ""
	}
	defer key.Close()
	count, _, err := key.GetIntegerValue("BootId")
	if err != nil {
		return ""
	}
	return strconv.FormatUint(count, 10)
}
