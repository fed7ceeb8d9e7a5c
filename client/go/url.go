package annal

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	defaultURL = "annal://127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003"
	urlShape   = "annal[s]://[TOKEN@]HOST:PORT[,HOST:PORT...][?OPTION=VALUE[&...]]"
	urlOptions = "timeout_ms, read_from, session, follow, client, user, password, token, token_file, ca"
	maxTimeout = time.Hour
)

// config is a parsed connection URL, and the options that concern connections.
type config struct {
	addresses []string
	timeout   time.Duration
	readFrom  string
	session   bool
	follow    bool
	hello     map[string]string // client, user, password and token
	tokenFile string
	trust     *trust // nil without TLS

	// These come from options.
	tls   *tls.Config
	dial  func(ctx context.Context, network, address string) (net.Conn, error)
	token func(ctx context.Context) (string, error)
}

// urlFromEnvironment returns ANNAL_URL or the default. A misspelled variable must not select the local cluster.
func urlFromEnvironment() (string, error) {
	if text := os.Getenv("ANNAL_URL"); text != "" {
		return text, nil
	}
	similar := []string{"ANNAL_URL", "ANNAL_URLS", "ANNAL_URI", "ANNAL_ULR", "ANNAL_UR", "ANNALURL"}
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); name != "ANNAL_URL" && slices.Contains(similar, strings.ToUpper(name)) {
			return "", invalid("unknown environment variable %s: did you mean ANNAL_URL?", name)
		}
	}
	return defaultURL, nil
}

// parseURL parses a connection URL. Its errors quote no part of the URL, because after a typing mistake, any part
// can hold a password or token.
func parseURL(text string) (*config, error) {
	c := &config{timeout: 5 * time.Second, readFrom: "leader", session: true, follow: true, hello: map[string]string{}}
	if err := c.parse(strings.Trim(text, " \t\r\n\"'")); err != nil {
		return nil, invalid("invalid URL: %w", err)
	}
	return c, nil
}

func (c *config) parse(text string) error {
	scheme, rest, _ := strings.Cut(text, "://")
	encrypted := strings.EqualFold(scheme, "annals")
	if !encrypted && !strings.EqualFold(scheme, "annal") {
		return errors.New("expected " + urlShape)
	}
	hosts, query, _ := strings.Cut(rest, "?")
	at := strings.LastIndex(hosts, "@")
	for i, address := range strings.Split(strings.TrimRight(hosts[at+1:], "/"), ",") {
		if address = strings.TrimSpace(address); !isAddress(address) {
			return fmt.Errorf("address %d is not HOST:PORT with a port from 1 to 65535; "+
				"in a password, write / ? & @ as %%2F %%3F %%26 %%40", i+1)
		} else if !slices.Contains(c.addresses, address) {
			c.addresses = append(c.addresses, address)
		}
	}
	if at > 0 {
		if err := c.setCredentials(hosts[:at]); err != nil {
			return err
		}
	}
	options, err := url.ParseQuery(query)
	if err != nil {
		return errors.New("the options must be OPTION=VALUE[&...], with special characters percent-encoded")
	}
	ca := ""
	for name, values := range options {
		if value := values[len(values)-1]; name == "ca" {
			ca = value
		} else if err := c.setOption(name, value); err != nil {
			return err
		}
	}
	if c.tokenFile != "" && cmp.Or(c.hello["user"], c.hello["password"], c.hello["token"]) != "" {
		return errors.New("token_file cannot be combined with a user, password or token")
	}
	if encrypted {
		c.trust, err = loadTrust(ca)
		return err
	}
	if ca != "" {
		return errors.New("the option ca requires an encrypted connection; start the URL with annals://")
	}
	if c.exposesSecret(c.addresses...) {
		return errors.New("credentials require an encrypted connection; start the URL with annals://")
	}
	return nil
}

func (c *config) setCredentials(text string) error {
	parts := map[string]string{"token": text}
	if user, password, found := strings.Cut(text, ":"); found {
		parts = map[string]string{"user": user, "password": password}
	}
	for name, escaped := range parts {
		value, err := url.PathUnescape(escaped)
		if err != nil {
			return fmt.Errorf("the %s has a %% that is not percent-encoded; write it as %%25", name)
		}
		c.hello[name] = value
	}
	return nil
}

func (c *config) setOption(name, value string) error {
	switch name {
	case "timeout_ms":
		ms, err := strconv.ParseInt(value, 10, 64)
		if err != nil || ms < 1 || ms > maxTimeout.Milliseconds() {
			return errors.New("timeout_ms must be a number of milliseconds from 1 to 3600000")
		}
		c.timeout = time.Duration(ms) * time.Millisecond
	case "read_from":
		if c.readFrom = value; value != "leader" && value != "follower" && value != "any" {
			return errors.New("read_from must be leader, follower or any")
		}
	case "session", "follow":
		if value != "on" && value != "off" {
			return fmt.Errorf("%s must be on or off", name)
		} else if name == "session" {
			c.session = value == "on"
		} else {
			c.follow = value == "on"
		}
	case "token_file":
		// Errors show the path, so it must not be a JWT.
		if c.tokenFile = value; value == "" || strings.HasPrefix(value, "eyJ") {
			return errors.New("token_file must be the path of a file that contains the token")
		}
	case "client", "user", "password", "token":
		c.hello[name] = value
	default:
		return errors.New("an option is unknown; the options are " + urlOptions)
	}
	return nil
}

var addressPattern = regexp.MustCompile(`^(\[[^\[\]\s]+\]|[^\[\]\s:;/@&=]+):([0-9]{1,5})$`)

func isAddress(text string) bool {
	match := addressPattern.FindStringSubmatch(text)
	if match == nil {
		return false
	}
	port, err := strconv.ParseUint(match[2], 10, 16)
	return err == nil && port > 0
}

// checkOptions rejects the options that contradict the URL.
func (c *config) checkOptions() error {
	switch {
	case c.tls != nil && (c.trust == nil || c.trust.roots != nil || len(c.trust.fingerprints) > 0):
		return invalid("WithTLSConfig requires a URL that starts with annals:// and has no option ca")
	case c.token != nil && cmp.Or(c.hello["user"], c.hello["password"], c.hello["token"], c.tokenFile) != "":
		return invalid("WithToken cannot be combined with credentials in the URL")
	case c.exposesSecret(c.addresses...):
		return invalid("credentials require an encrypted connection; start the URL with annals://")
	}
	return nil
}

// renewsToken reports whether a new connection can have another token than the last.
func (c *config) renewsToken() bool { return c.tokenFile != "" || c.token != nil }

// exposesSecret reports whether a password or token would travel to another machine without encryption.
func (c *config) exposesSecret(addresses ...string) bool {
	if c.trust != nil || (cmp.Or(c.hello["password"], c.hello["token"]) == "" && !c.renewsToken()) {
		return false
	}
	return slices.ContainsFunc(addresses, func(address string) bool {
		host, _, _ := net.SplitHostPort(address)
		ip, _ := netip.ParseAddr(host)
		return host != "localhost" && !ip.IsLoopback()
	})
}

var tokenPattern = regexp.MustCompile(`^[!-~]+$`)

// helloParams returns the parameters of a handshake. Another program renews the token file, so it is read each time.
func (c *config) helloParams(ctx context.Context) (Params, error) {
	params := Params{"client": "annal-go", "strict": true, "read_ahead": true}
	for name, value := range c.hello {
		params[name] = value
	}
	if c.token != nil {
		token, err := c.token(ctx)
		if err == nil && !tokenPattern.MatchString(token) {
			err = errors.New("it is empty, or has white space or a character that is not ASCII")
		}
		if err != nil {
			return nil, fmt.Errorf("cannot get a token: %w", err)
		}
		params["token"] = token
	} else if c.tokenFile != "" {
		content, err := os.ReadFile(c.tokenFile)
		if err != nil {
			return nil, fmt.Errorf("cannot read the token file: %w", err)
		}
		token := strings.TrimSpace(strings.TrimPrefix(string(content), "\ufeff"))
		if len(token) > 8192 || !tokenPattern.MatchString(token) {
			return nil, fmt.Errorf("the token file %s must contain one token of at most 8192 bytes", c.tokenFile)
		}
		params["token"] = token
	}
	return params, nil
}
