package gossip

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// KeyHolder is what a member says of its gossip keys.
type KeyHolder struct {
	Name     string
	IsServer bool
	// Keys are those that are installed, the primary one first.
	Keys [][]byte
	// Err says why the keys are not known, or not changed.
	Err error
}

// Encrypted reports whether this member has a gossip key.
func (p *Pool) Encrypted() bool { return p.keyring.ring != nil }

// Keys returns the gossip keys of this member.
func (p *Pool) Keys() KeyHolder { return p.keyring.applyLocally(KeysStay, nil) }

// ChangeKeys changes the gossip keys of all members that live, and returns what each of
// them says, by name. Nobody uses or removes a key unless all can: a member that was left
// behind would no longer hear the others.
func (p *Pool) ChangeKeys(ctx context.Context, change KeyChange, key []byte) []KeyHolder {
	k := p.keyring
	if k.ring == nil {
		return []KeyHolder{k.applyLocally(change, key)} // nobody could read the question
	}
	if change == UseKey || change == RemoveKey {
		holders, failed := k.requestAll(ctx, KeysStay, nil), false
		for i := range holders {
			h := &holders[i]
			if h.Err == nil {
				_, h.Err = change.apply(h.Keys, key)
			}
			failed = failed || h.Err != nil
		}
		if failed {
			return holders
		}
	}
	return k.requestAll(ctx, change, key)
}

// applyLocally changes the keys of this member and says what came of it.
func (k *keyring) applyLocally(change KeyChange, key []byte) KeyHolder {
	h := KeyHolder{Name: k.self.name, IsServer: k.self.published.Load().tags["role"] == RoleServer}
	h.Keys, h.Err = k.change(change, key)
	return h
}

// keyQuestion and keyAnswer are sent in packets of their own, encrypted with the primary
// key of who asks even where members do not encrypt yet: keys are never sent in plain
// text, and who has none changes nothing.
type keyQuestion struct {
	Change KeyChange      `json:"change"`
	Key    []byte         `json:"key,omitempty"`
	Back   netip.AddrPort `json:"back"` // where the answer goes
}

type keyAnswer struct {
	Keys  [][]byte `json:"keys,omitempty"`
	Error string   `json:"error,omitempty"`
}

// keyRequests are those of this member that wait for answers.
type keyRequests struct {
	mu   sync.Mutex
	open map[uint64]chan KeyHolder
}

func (q *keyRequests) begin(id uint64, size int) chan KeyHolder {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.open == nil {
		q.open = map[uint64]chan KeyHolder{}
	}
	q.open[id] = make(chan KeyHolder, size)
	return q.open[id]
}

func (q *keyRequests) end(id uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.open, id)
}

// deliver gives an answer to who waits for it. What finds no room is asked for again.
func (q *keyRequests) deliver(id uint64, h KeyHolder) {
	q.mu.Lock()
	defer q.mu.Unlock()
	select {
	case q.open[id] <- h:
	default:
	}
}

// requestAll has every member that lives change its keys, this one too, and returns what they
// say, by name. Packets get lost, so who does not answer is asked again.
func (k *keyring) requestAll(ctx context.Context, change KeyChange, key []byte) []KeyHolder {
	waiting := map[string]KeyHolder{}
	at := map[string]memberlist.Address{}
	k.table.mu.Lock()
	for _, r := range k.table.others() {
		if r.status == Alive {
			waiting[r.name] = KeyHolder{Name: r.name, IsServer: r.meta.tags["role"] == RoleServer}
			at[r.name] = memberlist.Address{Addr: r.addrPort().String(), Name: r.name}
		}
	}
	k.table.mu.Unlock()

	var random [8]byte
	_, _ = rand.Read(random[:])
	question := k.message(kindKeyQuestion, binary.BigEndian.Uint64(random[:]))
	sealWith := k.ring.GetPrimaryKey()
	packet, err := question.seal(sealWith, keyQuestion{Change: change, Key: key, Back: k.self.at})
	answers := k.requests.begin(question.id, len(waiting)+1)
	defer k.requests.end(question.id)

	out := []KeyHolder{k.applyLocally(change, key)}
	ctx, cancel := context.WithTimeout(ctx, keyWait)
	defer cancel()
	again := time.NewTicker(keyRetryInterval)
	defer again.Stop()
	for err == nil && len(waiting) > 0 && ctx.Err() == nil {
		k.sendOnce(slices.Collect(maps.Values(at)), packet)
		for next := false; !next && len(waiting) > 0; {
			select {
			case h := <-answers:
				if known, ok := waiting[h.Name]; ok {
					h.IsServer = known.IsServer
					out = append(out, h)
					delete(waiting, h.Name)
					delete(at, h.Name)
				}
			case <-again.C:
				next = true
			case <-ctx.Done():
				next = true
			case <-k.tasks.ctx.Done():
				next, err = true, ErrClosed
			}
		}
	}
	for _, h := range waiting {
		h.Err = err
		if err == nil {
			h.Err = fmt.Errorf("no response within %v: the member may lack this agent's primary key, or run a version of Muster without key rotation", keyWait)
		}
		out = append(out, h)
	}
	slices.SortFunc(out, func(a, b KeyHolder) int { return strings.Compare(a.Name, b.Name) })
	return out
}

func (k *keyring) message(kind byte, id uint64) message {
	return message{kind: kind, name: k.self.name, incarnation: k.self.incarnation, id: id}
}

// receive takes a question or an answer. It never waits.
func (k *keyring) receive(m message) {
	for _, key := range k.keys() {
		switch m.kind {
		case kindKeyQuestion:
			var q keyQuestion
			if m.open(key, &q) == nil && q.Back.IsValid() {
				k.tasks.run(func() { k.reply(m.id, key, q) }) // it may write a file
				return
			}
		case kindKeyAnswer:
			var a keyAnswer
			if m.open(key, &a) == nil {
				h := KeyHolder{Name: m.name, Keys: a.Keys}
				if a.Error != "" {
					h.Err = errors.New(a.Error)
				}
				k.requests.deliver(m.id, h)
				return
			}
		}
	}
}

// reply does what a question asks for, and answers with the key that it came with, which
// who asks is sure to have.
func (k *keyring) reply(id uint64, sealWith []byte, q keyQuestion) {
	h := k.applyLocally(q.Change, q.Key)
	a := keyAnswer{Keys: h.Keys}
	if h.Err != nil {
		a = keyAnswer{Error: h.Err.Error()}
	}
	if packet, err := k.message(kindKeyAnswer, id).seal(sealWith, a); err == nil {
		k.sendOnce([]memberlist.Address{{Addr: q.Back.String()}}, packet)
	}
}

// seal returns the bytes of a message with a payload that is encrypted with a key, and
// that belongs to this message alone.
func (m message) seal(key []byte, payload any) ([]byte, error) {
	text, err := json.Marshal(payload)
	if err != nil {
		return nil, err
	}
	box, err := newBox(key)
	if err != nil {
		return nil, err
	}
	m.payload = box.Seal(nil, nil, text, m.encode())
	return m.encode(), nil
}

// open reads what seal wrote into payload.
func (m message) open(key []byte, payload any) error {
	box, err := newBox(key)
	if err != nil {
		return err
	}
	sealed := m.payload
	m.payload = nil
	text, err := box.Open(nil, nil, sealed, m.encode())
	if err != nil {
		return err
	}
	return json.Unmarshal(text, payload)
}

func newBox(key []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}
