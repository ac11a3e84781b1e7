package imports

import (
	"crypto/sha256"
	"encoding/binary"
)

// Item summarizes a key, lease or znode.
type Item struct {
	// Name identifies the item. It sorts after the names of the items that this item depends on,
	// such as a key's lease or a znode's parent.
	Name []byte `codec:"Name"`
	// Created is a key's create revision or a znode's creation time. The importing client compares
	// it with the source to recognize that it resumes from the same source. The cluster ID alone
	// would not do, because ZooKeeper has none, and a recreated etcd cluster can have its old ID.
	// Created is zero for a lease and for the root znode.
	Created int64  `codec:"Created"`
	Digest  []byte `codec:"Digest"`
}

// Digest hashes the value and the other fields of an item.
func Digest(value []byte, text string, numbers ...int64) []byte {
	var head []byte
	for _, n := range append(numbers, int64(len(text))) {
		head = binary.AppendVarint(head, n)
	}
	h := sha256.New()
	h.Write(append(head, text...))
	h.Write(value)
	return h.Sum(nil)[:16]
}

// Page lists some of a store's items.
type Page struct {
	// Import is nil if no import is in progress.
	Import *State `codec:"Import"`
	Items  []Item `codec:"Items"`
	// More reports that another page may follow the last item.
	More bool `codec:"More"`
}

// NewPage fills a page from a sequence of items and their sizes in bytes.
func NewPage(state *State, items func(yield func(Item, int) bool)) *Page {
	page, total := &Page{Import: state, Items: []Item{}}, 0
	for item, size := range items {
		page.Items, total = append(page.Items, item), total+size
		page.More = len(page.Items) == maxPageItems || total >= maxPageBytes
		if page.More {
			break
		}
	}
	return page
}
