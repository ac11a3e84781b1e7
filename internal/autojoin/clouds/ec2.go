package clouds

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/muster-sd/muster/internal/autojoin"
	"github.com/muster-sd/muster/internal/incident"
)

// ec2Version is the version of EC2's Query API that the requests and responses follow.
const ec2Version = "2016-11-15"

// ec2Page is the part of a response to DescribeInstances that the lookup needs.
type ec2Page struct {
	XMLName   xml.Name      `xml:"DescribeInstancesResponse"`
	Instances []ec2Instance `xml:"reservationSet>item>instancesSet>item"`
	NextToken string        `xml:"nextToken"`
}

type ec2Instance struct {
	State       string   `xml:"instanceState>name"`
	PrivateIPv4 string   `xml:"privateIpAddress"`
	PublicIPv4  string   `xml:"ipAddress"`
	IPv6        []string `xml:"networkInterfaceSet>item>ipv6AddressesSet>item>ipv6Address"`
}

// addresses returns the instance's addresses of a type, or one empty string if it has none.
func (in *ec2Instance) addresses(addrType string) []string {
	switch {
	case addrType == autojoin.PublicIPv4:
		return []string{in.PublicIPv4}
	case addrType != autojoin.PublicIPv6:
		return []string{in.PrivateIPv4}
	case len(in.IPv6) == 0:
		return []string{""}
	}
	return in.IPv6
}

// listEC2 implements [API.List] for EC2. It builds the request by itself, because AWS's client
// for EC2 would be larger than the rest of the binary.
func listEC2(ctx context.Context, s autojoin.Settings, client *http.Client) ([]string, error) {
	account, err := openAWSAccount(ctx, s, client)
	if err != nil {
		return nil, err
	}
	form := url.Values{
		"Action": {"DescribeInstances"}, "Version": {ec2Version}, "MaxResults": {strconv.Itoa(ec2PageSize)},
		"Filter.1.Name": {"tag:" + s["tag_key"]}, "Filter.1.Value.1": {s["tag_value"]},
		"Filter.2.Name": {"instance-state-name"}, "Filter.2.Value.1": {"running"},
	}
	var addresses []string
	for {
		page, err := account.describeInstances(ctx, form)
		if err != nil {
			return nil, err
		}
		for _, in := range page.Instances {
			if in.State == "running" {
				addresses = append(addresses, in.addresses(s["addr_type"])...)
			}
		}
		// A page can be empty although later pages have instances.
		if page.NextToken == "" || len(addresses) >= maxInstances {
			return addresses, nil
		}
		if err := nextPage(form.Get("NextToken"), page.NextToken); err != nil {
			return nil, err
		}
		form.Set("NextToken", page.NextToken)
	}
}

// describeInstances sends one signed request.
func (a *awsAccount) describeInstances(ctx context.Context, form url.Values) (*ec2Page, error) {
	payload := form.Encode()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, a.endpoint, strings.NewReader(payload))
	if err != nil {
		return nil, errors.New("the endpoint for EC2 is not a valid URL")
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	hash := sha256.Sum256([]byte(payload))
	if err := v4.NewSigner().SignHTTP(ctx, a.keys, request, hex.EncodeToString(hash[:]), "ec2", a.region, time.Now()); err != nil {
		return nil, fmt.Errorf("cannot sign the request to EC2: %w", err)
	}
	status, body, err := fetch(a.client, request)
	if err != nil {
		return nil, err
	}
	if status != http.StatusOK {
		return nil, ec2Error(status, body, a.keys)
	}
	page := new(ec2Page)
	if xml.Unmarshal(body, page) != nil {
		return nil, fmt.Errorf("the response of %s is not a list of EC2 instances", request.URL.Host)
	}
	return page, nil
}

// ec2Error explains an error response. keys are the credentials of the request.
func ec2Error(status int, body []byte, keys aws.Credentials) error {
	var response struct {
		Code string `xml:"Errors>Error>Code"`
		// OtherCode is where AWS's other services put the code, as do some imitations of EC2.
		OtherCode string `xml:"Error>Code"`
	}
	_ = xml.Unmarshal(body, &response) // without a code, the status decides
	code := errorCode(status, cmp.Or(response.Code, response.OtherCode))
	switch code {
	case "UnauthorizedOperation", "AccessDenied":
		return incident.CloudDenied.Mark(fmt.Errorf("the credentials lack the permission ec2:DescribeInstances (%s)", code))
	case "RequestExpired", "ExpiredToken":
		return incident.CloudCredentials.Mark(fmt.Errorf("the credentials from %s have expired, or this host's clock is wrong (%s)", keys.Source, code))
	case "AuthFailure", "InvalidClientTokenId", "SignatureDoesNotMatch":
		return incident.CloudCredentials.Mark(fmt.Errorf("EC2 rejects the credentials from %s; check them, the region and this host's clock (%s)", keys.Source, code))
	case "RequestLimitExceeded", "Throttling":
		return fmt.Errorf("%w of the account (%s)", autojoin.ErrThrottled, code)
	}
	return fmt.Errorf("EC2 has responded with an error (%s)", code)
}
