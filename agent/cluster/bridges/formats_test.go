package bridges

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/bridge"
)

func provider(text string) string { return "com.foo.Bar%24Api/providers/" + url.QueryEscape(text) }

func curator(fields string) string { return `{"address":"10.0.0.1","port":80,` + fields + `}` }

var formatTests = []struct {
	format           bridge.Format
	path, data, want string
}{
	{bridge.Curator, "Web/1", curator(`"sslPort":null,"payload":null`), "web 10.0.0.1:80 1 [] passing: znode /s/Web/1, which is persistent"},
	{bridge.Curator, "a/b/1", "\ufeff" + `{"address":"PC_1.lan","port":null,"sslPort":443,"payload":"text"}`, "a-b PC_1.lan:443 1"},
	{bridge.Curator, "web/1", curator(`"sslPort":443,"payload":{"@class":"x","weight":2,"metadata":{"weight":"7","instance_status":"up"}}`), ":80 7 [] passing"},
	{bridge.Curator, "web/1", curator(`"payload":{"metadata":[],"weight":1e9}`), " 65535 "},
	{bridge.Curator, "web/1", curator(`"payload":{"weight":0.2}`), " 1 [] passing"},
	{bridge.Curator, "web/1", curator(`"payload":{"weight":0}`), "critical: weight is 0"},
	{bridge.Curator, "web/1", curator(`"payload":{"weight":-1}`), `weight "-1"`},
	{bridge.Curator, "web/1", curator(`"payload":{"weight":"NaN"}`), `weight "NaN"`},
	{bridge.Curator, "web/1", curator(`"enabled":false`), "critical: enabled is false"},
	{bridge.Curator, "web/1", curator(`"payload":{"metadata":{"instance_status":"OUT_OF_SERVICE"}}`), "critical: instance_status"},
	{bridge.Curator, "druid:broker/1", curator(`"port":-1,"sslPort":8282`), "druid-broker 10.0.0.1:8282 1 [] passing"},
	{bridge.Curator, "druid:router/1", curator(`"port":8888,"sslPort":-1`), "druid-router 10.0.0.1:8888 1 [] passing"},
	{bridge.Curator, "web/1", curator(`"port":0,"sslPort":443`), "10.0.0.1:443 "},
	{bridge.Curator, "web/1", curator(`"port":-1,"sslPort":-1`), `port "-1"`},
	{bridge.Curator, "web/1", curator(`"port":-1`), `port "-1"`},
	{bridge.Curator, "web/1", curator(`"port":65536`), `port "65536"`},
	{bridge.Curator, "web/1", curator(`"address":"0.0.0.0"`), "wildcard"},
	{bridge.Curator, "web/1", curator(`"address":"a secret"`), "neither an IP address"},
	{bridge.Curator, "web/1", curator(`"address":"127.1.0.300"`), "neither an IP address"},
	{bridge.Curator, "web/1", curator(`"address":1`), "wrong JSON type"},
	{bridge.Curator, "web/1", "secret", "not a JSON object"},
	{bridge.Curator, "web", "10.0.0.1", "ignored"},
	{bridge.Curator, "Consul/1", curator(`"id":1`), "reserved"},
	{bridge.Curator, "服务/1", curator(`"id":1`), "ASCII letter"},
	{bridge.Curator, strings.Repeat("a", 254) + "/1", curator(`"id":1`), "254 bytes"},

	{bridge.Dubbo, provider("dubbo://u:secret@10.0.0.2:20880/Bar?group=blue&methods=a,b&token=secret&x=5%;&version=1.0.0"), "",
		"com-foo-bar-api 10.0.0.2:20880 100 [blue 1.0.0 dubbo] passing: znode /s/com.foo.Bar%24Api/providers/dubbo://10.0.0.2:20880,"},
	{bridge.Dubbo, provider("tri://[fd00::1]:50051/Bar?weight=5"), "", "fd00::1:50051 5 [tri] passing"},
	{bridge.Dubbo, provider("tri://fd00::1%2:50051?default.weight=6&enabled=false"), "", "fd00::1:50051 6 [tri] critical"},
	{bridge.Dubbo, provider("tri://h:1?release=dubbo-golang-3.3.2&weight=0"), "", "h:1 100 [tri] passing"},
	{bridge.Dubbo, provider("tri://h:1?release=dubbo-golang-3.3.2&weight=5"), "", "h:1 5 [tri] passing"},
	{bridge.Dubbo, provider("tri://h:1?release=dubbo-golang-3.3.2&weight=0&disabled=true"), "", "critical: disabled"},
	{bridge.Dubbo, provider("tri://h:1?release=3.3.6&weight=0"), "", "critical: weight is 0"},
	{bridge.Dubbo, provider("dubbo://h:1?disabled=true"), "", "critical: disabled"},
	{bridge.Dubbo, provider("dubbo://h:1?disabled=false&enabled=false"), "", "passing"},
	{bridge.Dubbo, provider("dubbo://h:1?token=secret") + "%zz", "", "not an escaped URL"},
	{bridge.Dubbo, "Bar/consumers/" + url.QueryEscape("consumer://h:1/Bar"), "", "ignored"},
	{bridge.Dubbo, "Bar/providers", "", "ignored"},

	{bridge.Serverset, "www/prod/web/member_0000000001", `{"serviceEndpoint":{"host":"h","port":9},"additionalEndpoints":{},"status":"ALIVE","weight":"3"}`, "www-prod-web h:9 3 [] passing"},
	{bridge.Serverset, "web/member_1", `{"serviceEndpoint":{"host":"h","port":9},"status":"STOPPING"}`, `critical: status is "STOPPING"`},
	{bridge.Serverset, "member_1", `{"serviceEndpoint":{"host":"h","port":9}}`, "parent of the services"},
	{bridge.Serverset, "web/vector_1", `{}`, "ignored"},

	{bridge.GRPC, "pay/h:1", `{"Op":0,"Addr":"[::1]:7","Metadata":{"weight":4}}`, "pay ::1:7 4 [] passing: etcd key /s/pay/h:1, which has no lease"},
	{bridge.GRPC, "pay/\xff", `{"Addr":"h:7","Metadata":"text"}`, "pay h:7 1"},
	{bridge.GRPC, "pay/1", `{"Addr":"h"}`, "HOST:PORT"},
}

func TestFormats(t *testing.T) {
	for _, test := range formatTests {
		e, got := entry{path: "/s/" + test.path, data: []byte(test.data)}, "ignored"
		if in, err := translate(&bridge.Definition{Name: "b", Format: test.format, Path: "/s"}, e, noneListed); err != nil {
			got = fmt.Sprint(shownPath(e.path), err)
		} else if in != nil {
			s := in.service
			got = fmt.Sprintf("%s %s:%d %d %v %s: %s", s.Name, s.Address, s.Port, s.Weights.Passing, s.Tags, in.check.Status, in.check.Output)
		}
		if !strings.Contains(got, test.want) || strings.Contains(got, "secret") {
			t.Errorf("%s %s %s:\ngot %s\nwant %s", test.format, test.path, test.data, got, test.want)
		}
	}
}

// FuzzTranslate checks that the catalog accepts every translated registration unchanged. A rejected
// registration would block its whole batch, and an altered registration would be written again in
// every pass.
func FuzzTranslate(f *testing.F) {
	for _, test := range formatTests {
		f.Add(test.path, []byte(test.data))
	}
	f.Fuzz(func(t *testing.T, path string, data []byte) {
		for format := range formats {
			in, _ := translate(&bridge.Definition{Name: "b", Format: format, Path: "/s"}, entry{"/s/" + path, data, 1}, noneListed)
			if in == nil {
				continue
			}
			op := catalog.ServiceOp{Verb: catalog.VerbSet, Service: in.service}
			if err := op.Normalize(); err != nil || !op.Service.Equal(&in.service) {
				t.Errorf("the catalog turns %+v into %+v, error %v", in.service, op.Service, err)
			}
			if text := fmt.Sprint(in.path, in.service, in.check); len(text) > 1<<20/maxBatch || !utf8.ValidString(text) {
				t.Errorf("the registration is too large or not UTF-8: %q", text)
			}
		}
	})
}

func TestWhiteSpaceAroundAnAddressIsIgnored(t *testing.T) {
	host, hostErr := parseHost(" 192.0.2.1\n")
	if port, portErr := parsePort("80\n"); host != "192.0.2.1" || port != 80 {
		t.Errorf("got %q (%v) and %d (%v)", host, hostErr, port, portErr)
	}
}

func noneListed(string) bool { return false }

func TestIDOutlastsARestart(t *testing.T) {
	for format, data := range map[bridge.Format]string{
		bridge.Curator:   `{"address":"10.0.0.1","port":%d}`,
		bridge.Serverset: `{"serviceEndpoint":{"host":"10.0.0.1","port":%d}}`,
		bridge.GRPC:      `{"Addr":"10.0.0.1:%d"}`,
	} {
		listed := ""
		id := func(name string, port int, owner int64) string {
			in, err := translate(&bridge.Definition{Name: "b", Format: format, Path: "/s"}, entry{path: "/s/web/" + name, data: fmt.Appendf(nil, data, port), owner: owner}, func(id string) bool { return id == listed })
			if err != nil {
				t.Fatal(err)
			}
			return in.service.ID
		}
		if first := id("member_1", 80, 1); first != id("member_2", 80, 2) || first == id("member_1", 81, 1) {
			t.Errorf("%s: the ID of an ephemeral entry does not depend on just the address and port", format)
		}
		if first := id("member_1", 80, 0); first == id("member_2", 80, 0) || first != id("member_1", 81, 0) {
			t.Errorf("%s: the ID of a persistent entry does not depend on just its name", format)
		}
		if listed = id("member_1", 80, 0); id("member_1", 80, 1) != listed {
			t.Errorf("%s: an ephemeral entry does not keep the ID that an earlier release gave it", format)
		}
	}
}

// The choice must not depend on the order, which differs between a scan and an update.
func TestNewestEntryOfAnInstanceWins(t *testing.T) {
	old, tied, newest := &instance{entry: "c", created: 1}, &instance{entry: "a", created: 2}, &instance{entry: "b", created: 2}
	for _, all := range [][]*instance{{old, tied, newest}, {newest, tied, old}} {
		if got := (&wanted{byID: map[string][]*instance{"id": all}}).instance("id"); got != newest {
			t.Errorf("got the entry %s", got.entry)
		}
	}
}
