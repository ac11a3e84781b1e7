package addrtemplate

import "reflect"

// method returns a method of an address or interface, or the zero Value. Each name must be a
// constant, so that the linker keeps only these methods.
func method(v reflect.Value, name string) reflect.Value {
	return map[string]reflect.Value{
		"AddressBinString":          v.MethodByName("AddressBinString"),
		"AddressHexString":          v.MethodByName("AddressHexString"),
		"Addrs":                     v.MethodByName("Addrs"),
		"Attr":                      v.MethodByName("Attr"),
		"Broadcast":                 v.MethodByName("Broadcast"),
		"BroadcastAddress":          v.MethodByName("BroadcastAddress"),
		"Cmp":                       v.MethodByName("Cmp"),
		"CmpAddress":                v.MethodByName("CmpAddress"),
		"CmpPort":                   v.MethodByName("CmpPort"),
		"CmpRFC":                    v.MethodByName("CmpRFC"),
		"Contains":                  v.MethodByName("Contains"),
		"ContainsAddress":           v.MethodByName("ContainsAddress"),
		"ContainsNetwork":           v.MethodByName("ContainsNetwork"),
		"DefaultMask":               v.MethodByName("DefaultMask"),
		"Equal":                     v.MethodByName("Equal"),
		"FirstUsable":               v.MethodByName("FirstUsable"),
		"Host":                      v.MethodByName("Host"),
		"IPPort":                    v.MethodByName("IPPort"),
		"IsGlobalUnicast":           v.MethodByName("IsGlobalUnicast"),
		"IsInterfaceLocalMulticast": v.MethodByName("IsInterfaceLocalMulticast"),
		"IsLinkLocalMulticast":      v.MethodByName("IsLinkLocalMulticast"),
		"IsLinkLocalUnicast":        v.MethodByName("IsLinkLocalUnicast"),
		"IsLoopback":                v.MethodByName("IsLoopback"),
		"IsMulticast":               v.MethodByName("IsMulticast"),
		"IsPrivate":                 v.MethodByName("IsPrivate"),
		"IsUnspecified":             v.MethodByName("IsUnspecified"),
		"LastUsable":                v.MethodByName("LastUsable"),
		"Len":                       v.MethodByName("Len"),
		"Mask":                      v.MethodByName("Mask"),
		"Maskbits":                  v.MethodByName("Maskbits"),
		"MulticastAddrs":            v.MethodByName("MulticastAddrs"),
		"NetIP":                     v.MethodByName("NetIP"),
		"NetIPMask":                 v.MethodByName("NetIPMask"),
		"NetIPNet":                  v.MethodByName("NetIPNet"),
		"Network":                   v.MethodByName("Network"),
		"NetworkAddress":            v.MethodByName("NetworkAddress"),
		"Octets":                    v.MethodByName("Octets"),
		"String":                    v.MethodByName("String"),
		"To16":                      v.MethodByName("To16"),
		"To4":                       v.MethodByName("To4"),
		"Type":                      v.MethodByName("Type"),
	}[name]
}
