package api

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/muster-sd/muster/kv/etcd"
)

// etcdKeyInfo describes an etcd key without its value.
type etcdKeyInfo struct {
	Key string
	// KeyBase64 is set if the key is not valid UTF-8, which a JSON string cannot hold.
	KeyBase64                            []byte `json:",omitempty"`
	Size                                 int
	CreateRevision, ModRevision, Version int64
	Lease                                string
}

// etcdKeyDetail is the response for a single key.
type etcdKeyDetail struct {
	etcdKeyInfo
	Value []byte
}

func newEtcdKeyInfo(k etcd.KeyInfo) etcdKeyInfo {
	info := etcdKeyInfo{Key: k.Key, Size: k.Size, CreateRevision: k.CreateRevision, ModRevision: k.ModRevision, Version: k.Version, Lease: formatLeaseID(k.Lease)}
	if !utf8.ValidString(k.Key) {
		info.KeyBase64 = []byte(k.Key)
	}
	return info
}

// formatLeaseID formats a lease ID in hexadecimal, as etcdctl does. The ID is sent as a string,
// because JavaScript would round a 64-bit JSON number.
func formatLeaseID(id int64) string {
	if id == 0 {
		return ""
	}
	return fmt.Sprintf("%016x", uint64(id))
}

func listEtcdKeys(c *call) (any, error) {
	limit, err := c.pageLimit()
	if err != nil {
		return nil, err
	}
	return serveQuery(c, &etcd.KeysQuery{Prefix: c.value("prefix"), After: c.value("after"), Limit: limit}, func(page *etcd.KeyPage) any {
		out := struct {
			Revision int64
			Keys     []etcdKeyInfo
			Next     string
		}{Revision: page.Revision, Keys: make([]etcdKeyInfo, len(page.Keys))}
		for i, k := range page.Keys {
			out.Keys[i] = newEtcdKeyInfo(k)
		}
		if page.More {
			out.Next = url.QueryEscape(page.Keys[len(page.Keys)-1].Key)
		}
		return out
	})
}

func readEtcdKey(c *call) (any, error) {
	if c.value("key") == "" {
		return nil, badRequest("Missing parameter: key")
	}
	revision, err := strconv.ParseInt(cmp.Or(c.value("revision"), "0"), 10, 64)
	if err != nil || revision < 0 {
		return nil, badRequest("Invalid revision %.64q: it must be a positive integer, or 0 for the current revision", c.value("revision"))
	}
	return serveQuery(c, &etcd.KeyQuery{Key: c.value("key"), Revision: revision}, func(v *etcd.Version) any {
		if c.has("raw") {
			return c.rawValue(v.Value)
		}
		info := etcd.KeyInfo{Key: v.Key, Size: len(v.Value), CreateRevision: v.CreateRevision, ModRevision: v.ModRevision, Version: v.Version, Lease: v.Lease}
		return etcdKeyDetail{newEtcdKeyInfo(info), v.Value}
	})
}

func listEtcdLeases(c *call) (any, error) {
	after, limit, err := c.idPage()
	if err != nil {
		return nil, err
	}
	type lease struct {
		ID   string
		TTL  int64
		Keys int
	}
	return serveQuery(c, &etcd.LeasesQuery{After: after, Limit: limit}, func(page *etcd.LeasePage) any {
		out := struct {
			Leases []lease
			Next   string
		}{Leases: make([]lease, len(page.Leases))}
		for i, l := range page.Leases {
			out.Leases[i] = lease{formatLeaseID(l.ID), l.TTL, l.Keys}
		}
		if page.More {
			out.Next = out.Leases[len(out.Leases)-1].ID
		}
		return out
	})
}

func etcdStatus(c *call) (any, error) {
	return serveQuery(c, &etcd.StatusQuery{}, func(s *etcd.Status) any {
		alarms := []string{}
		if s.Full() {
			alarms = append(alarms, etcd.NoSpace.String())
		}
		for _, a := range s.Alarms {
			alarms = append(alarms, a.Type.String())
		}
		slices.Sort(alarms)
		return struct {
			*etcd.Status
			Alarms []string
		}{s, slices.Compact(alarms)}
	})
}
