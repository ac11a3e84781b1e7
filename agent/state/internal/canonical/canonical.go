// Package canonical encodes and decodes the most common types with hand-written code, because the
// msgpack library takes about five times as long. Registrations, keys and their rows make up most
// of the log and of snapshots, and instances with their checks make up most RPC responses.
//
// The output is byte for byte what the library would write: each field with its name, sorted by
// name. (The sparse types, which omit zero fields, are the exception.) A single method per struct
// handles both directions, so encoding and decoding cannot disagree. Other types, and input in any
// other layout, fall back to the library. A randomized test checks that both encodings agree. New
// types should use the library.
package canonical

import (
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/znode"
)

// Codec is the hand-written msgpack encoder and decoder. It is not safe for concurrent use. It
// never modifies a value that it encodes, because other goroutines may be reading that value.
type Codec struct {
	// b is the output when encoding, and the input when decoding. at is the read position in b.
	b       []byte
	at      int
	reading bool
	// failed is set if the input does not have the exact layout that this encoder produces.
	failed bool
	// sparse is set if struct fields with a zero value are omitted. The value to decode into must
	// then be zero, because omitted fields are not cleared.
	sparse bool
	// count is the number of fields of the current struct that have been written, or that remain to
	// be read. It is used only for structs whose zero fields are omitted.
	count int

	keys []string // scratch space to sort a map's keys

	// These tables let equal strings, lists and maps share one decoded value, because the same
	// values occur in many rows.
	texts    internTable[string]
	lists    internTable[[]string]
	textMaps internTable[map[string]string]
}

// Unshare discards the cached lists and maps, so that the values decoded from now on share none
// with earlier values. Strings stay cached, because they cannot be modified.
func (c *Codec) Unshare() { *c = Codec{texts: c.texts} }

// Write appends the encoding of v to dst. It returns false if v has no hand-written encoding.
func (c *Codec) Write(dst []byte, v any) ([]byte, bool) {
	c.b, c.reading = dst, false
	known := c.any(v)
	dst, c.b = c.b, nil
	return dst, known
}

// Read decodes b into v, and reports whether it succeeded. If decoding fails partway, v is reset to
// zero, so that the caller can fall back to the library. Decoding a registration into the same v
// again reuses v's memory.
func (c *Codec) Read(b []byte, v any) bool {
	c.b, c.at, c.reading, c.failed = b, 0, true, false
	known := c.any(v)
	whole := known && !c.failed && c.at == len(b)
	c.b = nil
	if known && !whole {
		c.reset(v)
	}
	return whole
}

// any encodes or decodes v, if its type has a hand-written encoding. Otherwise it returns false.
func (c *Codec) any(v any) bool {
	switch v := v.(type) {
	case *health.Register:
		c.registration(v)
	case *kv.Set:
		c.set(v)
	case *kv.Entry:
		// Leave two cases to the msgpack library: a nil query result, and the encoding of an entry
		// with a fencing token or a TTL, whose fields are otherwise omitted.
		if v == nil || (!c.reading && (v.FencingToken != 0 || v.TTL != 0)) {
			return false
		}
		c.entry(v)
	case *catalog.Node:
		if v == nil { // a nil query result is left to the library
			return false
		}
		c.node(v)
	case *catalog.Service:
		c.instance(v)
	case *health.Check:
		c.check(v)
	case *catalog.LastModified:
		c.mark(&v.Name, &v.Index)
	case *health.LastModified:
		c.mark(&v.Name, &v.Index)
	case *[]health.Entry:
		c.sparse = true
		c.entries(v)
		c.sparse = false
	case *znode.Write:
		c.sparse = true
		c.znodeWrite(v)
		c.sparse = false
	case *znode.Written:
		if v == nil {
			return false
		}
		c.sparse = true
		c.znodeWritten(v)
		c.sparse = false
	default:
		return c.etcdValue(v)
	}
	return true
}

// reset sets v to zero after decoding has failed partway.
func (c *Codec) reset(v any) {
	switch v := v.(type) {
	case *health.Register:
		*v = health.Register{}
	case *kv.Set:
		*v = kv.Set{}
	case *kv.Entry:
		*v = kv.Entry{}
	case *catalog.Node:
		*v = catalog.Node{}
	case *catalog.Service:
		*v = catalog.Service{}
	case *health.Check:
		*v = health.Check{}
	case *catalog.LastModified:
		*v = catalog.LastModified{}
	case *health.LastModified:
		*v = health.LastModified{}
	case *znode.Write:
		*v = znode.Write{}
	case *znode.Written:
		*v = znode.Written{}
	case *[]health.Entry:
		*v = nil
	}
}

func (c *Codec) registration(r *health.Register) {
	defer c.end(c.fields(2))
	c.key("Checks", false)
	if n, there := c.list(len(r.Checks), r.Checks != nil); c.reading {
		r.Checks = c.reuseChecks(r.Checks, n, there)
	}
	for i := 0; i < len(r.Checks) && !c.failed; i++ {
		c.check(&r.Checks[i])
	}
	c.key("Registration", false)
	defer c.end(c.fields(3))
	c.key("Node", false)
	c.node(&r.Node)
	c.key("Service", false)
	if c.present(r.Service != nil) {
		if r.Service == nil {
			r.Service = new(catalog.Service)
		}
		c.instance(r.Service)
	} else if c.reading {
		r.Service = nil
	}
	c.flag("SkipNodeUpdate", &r.SkipNodeUpdate)
}

// reuseChecks returns a slice of n checks to decode into, and reuses the memory of checks if
// possible. The parameter "there" is false if the encoded list is nil, and the result is then nil
// too.
func (c *Codec) reuseChecks(checks []health.Check, n int, there bool) []health.Check {
	switch {
	case !there:
		return nil
	case n == 0:
		return []health.Check{}
	case n > maxKeptChecks:
		c.fail()
		return nil
	}
	return slices.Grow(checks[:0], n)[:n]
}

func (c *Codec) set(s *kv.Set) {
	defer c.end(c.fields(3))
	c.number("Flags", &s.Flags)
	c.text("Key", &s.Key)
	c.bytes("Value", &s.Value)
}

func (c *Codec) entry(e *kv.Entry) {
	defer c.end(c.fields(8))
	c.number("CreateIndex", &e.CreateIndex)
	c.number("Flags", &e.Flags)
	c.text("Key", &e.Key)
	c.number("LockIndex", &e.LockIndex)
	c.number("ModifyIndex", &e.ModifyIndex)
	c.text("Session", &e.Session)
	c.bytes("Value", &e.Value)
	c.number("Version", &e.Version)
}

func (c *Codec) mark(name *string, index *uint64) {
	defer c.end(c.fields(2))
	c.number("Index", index)
	c.text("Name", name)
}

func (c *Codec) node(n *catalog.Node) {
	defer c.end(c.fields(8))
	c.text("Address", &n.Address)
	c.number("CreateIndex", &n.CreateIndex)
	c.text("ID", &n.ID)
	c.locality("Locality", &n.Locality)
	c.textMap("Meta", &n.Meta)
	c.number("ModifyIndex", &n.ModifyIndex)
	c.text("Name", &n.Name)
	c.textMap("TaggedAddresses", &n.TaggedAddresses)
}

func (c *Codec) locality(name string, l **catalog.Locality) {
	if !c.key(name, *l == nil) {
		return
	}
	there := c.present(*l != nil)
	if c.reading {
		*l = nil
		if there {
			*l = new(catalog.Locality)
		}
	}
	if !there {
		return
	}
	defer c.end(c.fields(2))
	c.text("Region", &(*l).Region)
	c.text("Zone", &(*l).Zone)
}

func (c *Codec) instance(s *catalog.Service) {
	// An instance has 17 fields, and Ports as an 18th only if it has named ports. Instances without
	// named ports thus keep the encoding and the hash that earlier releases gave them.
	const alwaysPresent = 17
	fields, withPorts := alwaysPresent, len(s.Ports) > 0
	if c.reading {
		s.Ports, withPorts = nil, c.sparse || c.nextMapHas(alwaysPresent+1)
	}
	if withPorts {
		fields++
	}
	defer c.end(c.fields(fields))
	c.text("Address", &s.Address)
	c.number("CreateIndex", &s.CreateIndex)
	c.flag("EnableTagOverride", &s.EnableTagOverride)
	c.text("ID", &s.ID)
	c.text("Kind", &s.Kind)
	c.locality("Locality", &s.Locality)
	c.textMap("Meta", &s.Meta)
	c.number("ModifyIndex", &s.ModifyIndex)
	c.text("Name", &s.Name)
	c.flag("Native", &s.Native)
	c.text("Node", &s.Node)
	integer(c, "Port", &s.Port)
	if withPorts && c.key("Ports", false) {
		c.ports(&s.Ports)
	}
	c.bytes("Proxy", &s.Proxy)
	c.text("SocketPath", &s.SocketPath)
	mapOf(c, "TaggedAddresses", &s.TaggedAddresses, c.address)
	c.textList("Tags", &s.Tags)
	if c.key("Weights", s.Weights == catalog.Weights{}) {
		c.weights(&s.Weights)
	}
}

func (c *Codec) ports(ports *catalog.Ports) {
	n, _ := c.list(len(*ports), true)
	if c.reading {
		if n == 0 || n > catalog.MaxPorts { // leave such a list to the library, which allocates with care
			c.fail()
			return
		}
		*ports = make(catalog.Ports, n)
	}
	for i := range *ports {
		c.port(&(*ports)[i])
	}
}

func (c *Codec) port(p *catalog.NamedPort) {
	defer c.end(c.fields(3))
	c.flag("Default", &p.Default)
	c.text("Name", &p.Name)
	integer(c, "Port", &p.Port)
}

func (c *Codec) weights(w *catalog.Weights) {
	defer c.end(c.fields(2))
	integer(c, "Passing", &w.Passing)
	integer(c, "Warning", &w.Warning)
}

func (c *Codec) address(a *catalog.ServiceAddress) {
	defer c.end(c.fields(2))
	c.text("Address", &a.Address)
	integer(c, "Port", &a.Port)
}

func (c *Codec) check(k *health.Check) {
	defer c.end(c.fields(16))
	c.number("CreateIndex", &k.CreateIndex)
	if c.key("Definition", false) {
		c.definition(&k.Definition)
	}
	integer(c, "ExposedPort", &k.ExposedPort)
	c.text("ID", &k.ID)
	c.text("Interval", &k.Interval)
	c.number("ModifyIndex", &k.ModifyIndex)
	c.text("Name", &k.Name)
	c.text("Node", &k.Node)
	c.text("Notes", &k.Notes)
	c.text("Output", &k.Output)
	c.text("ServiceID", &k.ServiceID)
	c.text("ServiceName", &k.ServiceName)
	c.textList("ServiceTags", &k.ServiceTags)
	c.text("Status", (*string)(&k.Status))
	c.text("Timeout", &k.Timeout)
	c.text("Type", &k.Type)
}

func (c *Codec) definition(d *health.Definition) {
	defer c.end(c.fields(26))
	c.text("AliasNode", &d.AliasNode)
	c.text("AliasService", &d.AliasService)
	c.text("Body", &d.Body)
	integer(c, "DeregisterCriticalServiceAfter", &d.DeregisterCriticalServiceAfter)
	c.flag("DisableRedirects", &d.DisableRedirects)
	c.text("DockerContainerID", &d.DockerContainerID)
	c.text("GRPC", &d.GRPC)
	c.flag("GRPCUseTLS", &d.GRPCUseTLS)
	c.text("H2PING", &d.H2PING)
	c.flag("H2PingUseTLS", &d.H2PingUseTLS)
	c.text("HTTP", &d.HTTP)
	mapOf(c, "Header", &d.Header, c.rawTextList)
	integer(c, "Interval", &d.Interval)
	c.text("Method", &d.Method)
	c.text("OSService", &d.OSService)
	integer(c, "OutputMaxSize", &d.OutputMaxSize)
	c.textList("ScriptArgs", &d.ScriptArgs)
	c.text("SessionName", &d.SessionName)
	c.text("Shell", &d.Shell)
	c.text("TCP", &d.TCP)
	c.flag("TCPUseTLS", &d.TCPUseTLS)
	c.text("TLSServerName", &d.TLSServerName)
	c.flag("TLSSkipVerify", &d.TLSSkipVerify)
	integer(c, "TTL", &d.TTL)
	integer(c, "Timeout", &d.Timeout)
	c.text("UDP", &d.UDP)
}
