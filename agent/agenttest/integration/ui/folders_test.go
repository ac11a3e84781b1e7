package ui_test

import (
	"fmt"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

func manageFolders(t *testing.T, b *browser) {
	a := agenttest.Start(t, withUI())
	for _, key := range []string{"app/", "app/limit", "apple"} {
		a.Put(t, "/v1/kv/"+key, "")
	}
	for i := range 130 { // more than one transaction can delete
		a.Put(t, fmt.Sprint("/v1/kv/app/many/", i), "")
	}
	a.Put(t, "/v1/session/create", `{}`)
	a.Put(t, "/v1/kv/app/leader?acquire="+getJSON[[]struct{ ID string }](t, a, "/v1/session/list")[0].ID, "")
	b.visit(t, a.URL("/ui/#/keys"))
	b.resize(390)
	b.click(".rows a", "app/")
	b.until(`one('.detail a', 'limit') && one('.detail a', 'many/')`)
	b.review("folder")
	ask := func() {
		b.click(".detail button[aria-disabled=false]", "Delete folder")
		b.until(`one('dialog', '133 keys will be deleted') && one('dialog .problem', '1 lock: app/leader')`)
	}

	ask()
	b.review("delete-folder")
	a.Put(t, "/v1/kv/app/limit", "changed")
	b.click("dialog button", "Delete")
	b.until(`one('.detail [role=alert]', 'after 0 of 133 keys. The key app/limit was modified')`)

	ask()
	a.Put(t, "/v1/kv/app/uncounted", "")
	b.click("dialog button", "Delete")
	b.until(`one('.outcome', 'Deleted 133 keys') && one('.outcome', 'still has 1 key') && one('.detail a', 'uncounted')`)
	if keys := getJSON[[]string](t, a, "/v1/kv/?keys"); fmt.Sprint(keys) != "[app/uncounted apple]" {
		t.Errorf("the remaining keys are %q", keys)
	}
	b.review("deleted-folder")

	b.click(".list a", "New folder")
	b.fill("form input", "app/jobs")
	b.review("new-folder")
	b.click("button", "Create")
	b.until(`one('h1', 'app/jobs/') && one('.detail', 'This folder is empty') && one('.rows a', 'jobs/')`)
	b.open("#/keys")
	b.review("keys")
}

func deleteRemoteFolder(t *testing.T, b *browser) {
	f := agenttest.StartFederation(t, 2, 1, 0, withUI())
	local, remote := f[0].Servers[0], f[1].Servers[0]
	local.Put(t, "/v1/kv/app/limit", "local")
	remote.Put(t, "/v1/kv/app/limit", "remote")
	integration.AwaitResponse(t, local, "GET /v1/kv/app/limit?raw&dc=dc2", 200, "remote")
	b.visit(t, local.URL("/ui/?dc=dc2#/keys/app/"))
	b.click(".detail button", "Delete folder")
	b.click("dialog button", "Delete 1 key")
	b.until(`one('.outcome', 'Deleted 1 key') && ` + isLive)
	integration.ExpectBody(t, remote, "/v1/kv/?keys", "[]")
	integration.ExpectBody(t, local, "/v1/kv/app/limit?raw", "local")

	if err := remote.Stop(); err != nil {
		t.Fatal(err)
	}
	b.until(`one('.doubt', 'dc2 is unavailable')`)
}
