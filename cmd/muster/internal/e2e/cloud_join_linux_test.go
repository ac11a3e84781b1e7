package e2e

import (
	"context"
	"flag"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

var motoDir = flag.String("moto", "", "`directory` in which .ci/install has put moto, an imitation of EC2; enables TestCloudAutoJoin")

// Three servers find each other by a tag in an imitation of EC2 that verifies signatures.
func TestCloudAutoJoin(t *testing.T) {
	if *motoDir == "" {
		t.Skip("it needs moto, and a network namespace of its own: run .ci/run clouds")
	}
	if all, err := net.Interfaces(); err != nil || len(all) != 1 {
		t.Fatalf("this test must run in a network namespace with only a loopback interface, but has %v, %v", all, err)
	}
	cloud := startMoto(t)
	subnet := cloud.call(t, "ec2", "subnetId", "Action=CreateSubnet&CidrBlock=127.0.0.0/24&VpcId="+cloud.call(t, "ec2", "vpcId", "Action=CreateVpc&CidrBlock=127.0.0.0/16"))
	c := newCluster(t, 3, 1, "")
	for i, a := range c.Agents() {
		a.IP, a.Ports.LAN = fmt.Sprint("127.0.0.1", i+1), 8301 // a lookup finds no ports
		a.Env = []string{"HOME=" + t.TempDir(), "AWS_ENDPOINT_URL=" + cloud.url, "AWS_EC2_METADATA_SERVICE_ENDPOINT=" + cloud.url, "AWS_REGION=us-east-1"}
		if a.Server {
			cloud.call(t, "ec2", "instanceId", "Action=RunInstances&ImageId=ami-12c6146b&MinCount=1&MaxCount=1&SubnetId="+subnet+"&PrivateIpAddress="+a.IP+
				"&TagSpecification.1.ResourceType=instance&TagSpecification.1.Tag.1.Key=role&TagSpecification.1.Tag.1.Value=muster+server")
		}
	}
	const policy = `{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "ec2:DescribeInstances", "Resource": "*"}]}`
	cloud.call(t, "iam", "UserId", "Action=CreateUser&UserName=agent")
	cloud.call(t, "iam", "RequestId", "Action=PutUserPolicy&UserName=agent&PolicyName=join&PolicyDocument="+url.QueryEscape(policy))
	key := cloud.post(t, "/", "iam", "Action=CreateAccessKey&UserName=agent")
	id, secret := element(t, key, "AccessKeyId"), element(t, key, "SecretAccessKey")
	cloud.post(t, "/moto-api/reset-auth", "", "0") // verify the signatures of all further requests

	entry := func(secret string) []string {
		return []string{fmt.Sprintf(`provider=aws tag_key=role tag_value="muster server" access_key_id=%s secret_access_key=%s`, id, secret)}
	}
	outsider := c.Clients[0]
	c.Clients, c.Join = nil, entry(secret)
	c.Start(t)

	const wrong = "hush1hush2hush3"
	c.Join = entry(wrong)
	outsider.Start(t)
	var diagnosis string
	eventually(t, settleLimit, "the doctor names the wrong key", func(context.Context) error {
		if diagnosis = muster(t, outsider, "doctor").Out; !strings.Contains(diagnosis, "no valid credentials") || !strings.Contains(outsider.Output(), "EC2 rejects the credentials") {
			return fmt.Errorf("it prints %s, and the log is:\n%s", diagnosis, outsider.Output())
		}
		return nil
	})
	if members, err := c.Servers[0].Client.Agent().Members(false); err != nil || len(members) != 3 {
		t.Errorf("the cluster has the members %v, %v", members, err)
	}
	var self any
	if err := outsider.Get(t.Context(), "/v1/agent/self", &self); err != nil {
		t.Fatal(err)
	}
	shown := fmt.Sprint(self, diagnosis, outsider.Output(), c.Servers[0].Output())
	if strings.Contains(shown, wrong) || strings.Contains(shown, secret) || strings.Contains(shown, id) {
		t.Errorf("a credential appears in:\n%s", shown)
	}
}

// moto is a running imitation of AWS.
type moto struct{ url string }

func startMoto(t *testing.T) moto {
	port := proctest.FreePorts(t).HTTP
	command := exec.Command("python3", "-m", "moto.server", "-H", "127.0.0.1", "-p", fmt.Sprint(port))
	command.Env = append(os.Environ(), "PYTHONPATH="+*motoDir)
	server := proctest.Start(t, command)
	m := moto{fmt.Sprint("http://127.0.0.1:", port)}
	eventually(t, tourLimit, "moto listens", func(context.Context) error {
		conn, err := net.Dial("tcp", strings.TrimPrefix(m.url, "http://"))
		if err != nil {
			return fmt.Errorf("%w; its log is:\n%s", err, server.Output())
		}
		return conn.Close()
	})
	return m
}

// post sends an unsigned request to one of the imitated services, and returns the response's body.
func (m moto) post(t *testing.T, path, service, body string) string {
	t.Helper()
	args := []string{"-sS", "--fail-with-body", "--noproxy", "*", "-X", http.MethodPost, "--data-binary", body, m.url + path, "-H", "Content-Type: text/plain"}
	if service != "" { // moto selects the service by the scope of the signature
		args = append(args[:len(args)-1], "Authorization: AWS4-HMAC-SHA256 Credential=setup/20270101/us-east-1/"+service+"/aws4_request, SignedHeaders=host, Signature=0")
	}
	output, err := exec.CommandContext(t.Context(), "curl", args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", body, err, output)
	}
	return string(output)
}

// call sends an action to a service, and returns the text of one element of the response.
func (m moto) call(t *testing.T, service, name, action string) string {
	t.Helper()
	return element(t, m.post(t, "/", service, action), name)
}

func element(t *testing.T, document, name string) string {
	t.Helper()
	match := regexp.MustCompile("<" + name + ">([^<]*)<").FindStringSubmatch(document)
	if match == nil {
		t.Fatalf("there is no %s in %s", name, document)
	}
	return match[1]
}
