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

// KeyHolder is one member's response to a keyring operation.
type KeyHolder struct {
	Name     string
	IsServer bool
	// Keys lists the member's installed keys, with the primary key first.
	Keys [][]byte
	// Err is set if the member did not respond, or could not perform the operation.
	Err error
}

// Encrypted reports whether this member has a gossip key.
func (p *Pool) Encrypted() bool { return p.keyring.ring != nil }

// Keys returns the gossip keys of this member.
func (p *Pool) Keys() KeyHolder { return p.keyring.applyLocally(KeysStay, nil) }

// ChangeKeys applies a keyring operation to all live members, and returns their responses, sorted
// by name.
//
// The operation travels in gossip packets, because servers cannot send RPCs to client agents.
//
// Before UseKey or RemoveKey, it checks that every member can perform the operation, and otherwise
// changes nothing. A member that missed such a change could no longer communicate with the others.
func (p *Pool) ChangeKeys(ctx context.Context, change KeyChange, key []byte) []KeyHolder {
	k := p.keyring
	if k.ring == nil {
		return []KeyHolder{k.applyLocally(change, key)} // there is no key to encrypt a request with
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

// applyLocally applies a keyring operation to this member only, and returns the result.
func (k *keyring) applyLocally(change KeyChange, key []byte) KeyHolder {
	h := KeyHolder{Name: k.self.name, IsServer: k.self.published.Load().tags["role"] == RoleServer}
	h.Keys, h.Err = k.change(change, key)
	return h
}

// keyQuestion and keyAnswer are the request and the response of a keyring operation. They are sent
// in separate packets, encrypted with the requester's primary key even while gossip itself is not
// encrypted yet. Keys therefore never travel in plain text, and an agent without a key cannot
// change a keyring.
type keyQuestion struct {
	Change KeyChange      `json:"change"`
	Key    []byte         `json:"key,omitempty"`
	Back   netip.AddrPort `json:"back"` // the address to which the response is sent
}

type keyAnswer struct {
	Keys  [][]byte `json:"keys,omitempty"`
	Error string   `json:"error,omitempty"`
}

// keyRequests tracks this member's keyring requests that are waiting for responses, by request ID.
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

// deliver passes a response to the request that waits for it. If the request's channel is full, the
// response is dropped, and the requester asks that member again.
func (q *keyRequests) deliver(id uint64, h KeyHolder) {
	q.mu.Lock()
	defer q.mu.Unlock()
	select {
	case q.open[id] <- h:
	default:
	}
}

// requestAll applies a keyring operation to all live members, including this one, and returns their
// responses, sorted by name. Packets can be lost, so it repeats the request to each member until
// the member responds or keyWait has passed.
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

// receive handles a keyring request or response, and ignores one that no installed key decrypts. It
// never blocks.
func (k *keyring) receive(m message) {
	for _, key := range k.keys() {
		switch m.kind {
		case kindKeyQuestion:
			var q keyQuestion
			if m.open(key, &q) == nil && q.Back.IsValid() {
				k.tasks.run(func() { k.reply(m.id, key, q) }) // reply may block on writing the keyring file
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

// reply performs a requested keyring operation and sends the response. It encrypts the response
// with sealWith, the key of the request, because the requester is sure to have that key.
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

// seal encrypts payload with the key, and returns the encoded message. The message's other fields
// are authenticated too, so the payload cannot be reused in another message.
func (m message) seal(key []byte, payload any) ([]byte, error) {
	text, err := json.Marshal(payload)
	if err != nil {
		return nil, err
	}
	box, err := NewAEAD(key)
	if err != nil {
		return nil, err
	}
	m.payload = box.Seal(nil, nil, text, m.encode())
	return m.encode(), nil
}

// open decrypts a message that [message.seal] produced, and decodes its contents into payload.
func (m message) open(key []byte, payload any) error {
	box, err := NewAEAD(key)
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

// NewAEAD returns the cipher for a gossip key: AES-GCM with random nonces.
func NewAEAD(key []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}
