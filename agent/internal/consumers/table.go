package consumers

import (
	"context"
	"hash/maphash"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/catalog/consumer"
)

// Identify returns the accessor ID of a token, and whether the token is denied the service. An empty service
// stands for the whole catalog. A token that cannot be resolved is not denied.
type Identify func(ctx context.Context, token, service string) (accessor string, denied bool)

// Table holds the consumers of one agent. It implements [consumer.Recorder].
type Table struct {
	identify Identify // nil without ACLs
	began    time.Time
	seed     maphash.Seed
	// catalog is the hash of the empty name, under which watches of the whole catalog are recorded.
	catalog uint64
	// addressLimit is maxRowsPerAddress, or less in tests.
	addressLimit uint16

	mu         sync.Mutex
	rows       rowSet
	labelBytes int
	perAddress [addressBuckets]uint16
	gaps       [serviceBuckets]gap
	// nextEviction is the time before which a full table rejects new rows.
	nextEviction time.Duration
}

// key identifies a row by hashes, so that the table holds neither secrets nor the names of services.
type key struct {
	// client covers the address, channel, token and program.
	client, service, selector uint64
}

// row is one query of one client. Times count from Table.began. A row takes two cache lines, and a repeated
// lookup needs only the first.
type row struct {
	hash uint64 // of the key
	// has is the version that the client had at the time last, and ttl how long it may cache that.
	has   consumer.Version
	last  time.Duration
	ttl   time.Duration
	watch *watch // nil until the first blocking query or stream
	// empty is set if the last response had no instance.
	empty      bool
	inUse      bool // in a rowSet
	hasAddress bool
	channel    uint8  // in channels
	bucket     uint16 // in Table.perAddress
	// These are as in [consumer.Lookup].
	ignoresHealth, passingFalse bool

	client, service uint64
	address         [16]byte
	// cachedUntil is when the responses with earlier versions expire.
	cachedUntil time.Duration
	label       *label // nil for DNS
	// polled is the time of the last HTTP poll that got instances with the version has, and polledEarlier that of the last
	// one with another version. Zero means none.
	polled, polledEarlier time.Duration
}

var channels = [...]consumer.Channel{consumer.DNSAddresses, consumer.DNSServices, consumer.HTTP, consumer.Stream, consumer.XDS}

// label is the part of a row that DNS does not need.
type label struct {
	program, accessor string
	// denied is when the client's token was last found invalid, or zero.
	denied time.Duration
	// told is when a wait for toldIndex found that the client's watch of all checks had been sent that index.
	told      time.Duration
	toldIndex uint64
}

func (l *label) size() int {
	if l == nil {
		return 0
	}
	return labelOverhead + len(l.program) + len(l.accessor)
}

// NewTable returns an empty table, whose records are complete from now on. identify is nil without ACLs.
func NewTable(identify Identify) *Table {
	t := &Table{identify: identify, began: time.Now(), seed: maphash.MakeSeed(), addressLimit: maxRowsPerAddress}
	t.catalog = t.hashService("")
	return t
}

// Shrink divides the number of rows per address of an unused table, so that a test reaches it sooner.
func (t *Table) Shrink(factor int) { t.addressLimit = uint16(maxRowsPerAddress / factor) }

func (t *Table) now() time.Duration { return time.Since(t.began) }

func (t *Table) hashService(name string) uint64 { return maphash.String(t.seed, strings.ToLower(name)) }

func (t *Table) hash(k key) uint64 { return maphash.Comparable(t.seed, k) }

func (t *Table) bucketOf(address [16]byte) uint16 {
	return uint16(maphash.Comparable(t.seed, address) % addressBuckets)
}

func (t *Table) keyOf(l *consumer.Lookup) key {
	type client struct {
		address                 [16]byte
		channel, token, program uint64
	}
	c := client{address: l.Address.As16(), channel: uint64(slices.Index(channels[:], l.Channel))}
	if l.Token != "" || l.Program != "" {
		c.token, c.program = maphash.String(t.seed, l.Token), maphash.String(t.seed, l.Program)
	}
	k := key{client: maphash.Comparable(t.seed, c), service: t.hashService(l.Service)}
	if l.Selector != "" {
		k.selector = maphash.String(t.seed, l.Selector)
	}
	return k
}

// Served records a response to a request that did not block.
func (t *Table) Served(l consumer.Lookup, v consumer.Version, empty bool, ttl time.Duration) {
	k, now := t.keyOf(&l), t.now()
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.rows.find(t.hash(k))
	if l.Denied {
		if r != nil && r.label != nil {
			r.label.denied = max(now, 1)
		}
		return
	}
	if r == nil && !empty {
		r, _ = t.create(k, &l, false)
	}
	if l.Channel == consumer.HTTP {
		t.notePoll(k.client, now)
	}
	if r == nil {
		return
	}
	if r.has != v || r.empty != empty || r.ttl != ttl {
		r.cachedUntil = max(r.cachedUntil, r.last+r.ttl)
	}
	r.receive(v)
	r.empty, r.ttl, r.last = empty, ttl, now
	if l.Channel == consumer.HTTP && !empty {
		r.polled = max(now, 1)
	}
	if r.watch != nil {
		r.watch.sent = v
	}
}

// receive sets the version that the client has.
func (r *row) receive(v consumer.Version) {
	if r.has != v && r.polled > 0 {
		r.polled, r.polledEarlier = 0, r.polled
	}
	r.has = v
}

// create adds the row for a lookup. It returns nil if the table is full, or if authorize is set and the token is
// denied. The caller holds t.mu, which create releases while it resolves the token.
func (t *Table) create(k key, l *consumer.Lookup, authorize bool) (_ *row, denied bool) {
	var text *label
	if l.Channel != consumer.DNSAddresses && l.Channel != consumer.DNSServices {
		t.mu.Unlock()
		text, denied = t.labelOf(l)
		t.mu.Lock()
		if denied && authorize {
			return nil, true
		}
		if r := t.rows.find(t.hash(k)); r != nil {
			return r, false
		}
	}
	r := &row{
		hash: t.hash(k), client: k.client, service: k.service, address: l.Address.As16(), hasAddress: l.Address.IsValid(),
		channel: uint8(slices.Index(channels[:], l.Channel)), label: text, last: t.now(),
		ignoresHealth: l.IgnoresHealth, passingFalse: l.PassingFalse,
	}
	r.bucket = t.bucketOf(r.address)
	if !t.makeRoom(r) {
		t.gapOf(r.service).extend(r.last)
		return nil, false
	}
	r = t.rows.add(r)
	t.perAddress[r.bucket]++
	t.labelBytes += text.size()
	return r, false
}

func (t *Table) labelOf(l *consumer.Lookup) (_ *label, denied bool) {
	program := l.Program[:min(len(l.Program), maxProgramBytes)]
	text := &label{program: strings.Clone(strings.ToValidUTF8(program, "?"))}
	if t.identify != nil {
		ctx, cancel := context.WithTimeout(context.Background(), identifyTimeout)
		defer cancel()
		text.accessor, denied = t.identify(ctx, l.Token, l.Service)
	}
	return text, denied
}
