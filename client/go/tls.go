package annal

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
)

// clusterName is the name in the certificate that every cluster makes for itself.
const clusterName = "annal.cluster"

// trust says which certificates a node may present.
type trust struct {
	fingerprints  [][sha256.Size]byte // of cluster certificates; if there are any, nothing else is trusted
	roots         *x509.CertPool      // nil for the system's authorities
	intermediates *x509.CertPool      // from the same file as the roots
}

// loadTrust interprets the URL option ca.
func loadTrust(ca string) (*trust, error) {
	t := &trust{}
	if strings.HasPrefix(ca, "sha256:") {
		for part := range strings.SplitSeq(ca, ",") {
			sum, err := hex.DecodeString(strings.ReplaceAll(strings.TrimPrefix(part, "sha256:"), ":", ""))
			if err != nil || len(sum) != sha256.Size {
				return nil, errors.New("a fingerprint in ca must be sha256: and 64 hexadecimal digits, " +
					"as printed by annald --print-connection")
			}
			t.fingerprints = append(t.fingerprints, [sha256.Size]byte(sum))
		}
	} else if ca != "" {
		return t, t.loadFile(ca)
	}
	return t, nil
}

func (t *trust) loadFile(path string) error {
	content, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("ca must start with sha256: or name a readable file: %w", errors.Unwrap(err))
	}
	content = bytes.ReplaceAll(content, []byte("\ufeff"), nil) // concatenated files can each have a byte order mark
	for block, rest := pem.Decode(content); block != nil; block, rest = pem.Decode(rest) {
		certificate, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			continue // a bundle can also hold keys, and certificates that Go rejects
		}
		if t.roots == nil {
			t.roots, t.intermediates = x509.NewCertPool(), x509.NewCertPool()
		}
		if slices.Contains(certificate.DNSNames, clusterName) {
			t.fingerprints = append(t.fingerprints, sha256.Sum256(block.Bytes))
		} else if bytes.Equal(certificate.RawSubject, certificate.RawIssuer) {
			t.roots.AddCert(certificate) // as in the other clients, a chain must end at a root
		} else {
			t.intermediates.AddCert(certificate)
		}
	}
	if t.roots == nil {
		return errors.New("the file that ca names contains no certificate")
	}
	return nil
}

func (c *config) tlsConfig(host string) *tls.Config {
	if own := c.tls.Clone(); own != nil {
		own.ServerName = cmp.Or(own.ServerName, host)
		return own
	}
	t := c.trust
	if len(t.fingerprints) == 0 && t.roots == nil {
		return &tls.Config{MinVersion: tls.VersionTLS13, ServerName: host}
	} else if len(t.fingerprints) == 0 {
		return &tls.Config{
			MinVersion:         tls.VersionTLS13,
			ServerName:         host,
			InsecureSkipVerify: true, // the built-in verification cannot use the file's intermediates
			VerifyConnection:   func(state tls.ConnectionState) error { return t.verifyChain(host, state.PeerCertificates) },
		}
	}
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		ServerName:         clusterName,
		InsecureSkipVerify: true, // VerifyConnection compares the whole certificate instead
		VerifyConnection: func(state tls.ConnectionState) error {
			sum := sha256.Sum256(state.PeerCertificates[0].Raw)
			if slices.Contains(t.fingerprints, sum) {
				return nil
			}
			return &tls.CertificateVerificationError{Err: fmt.Errorf("the node's certificate (sha256:%x) is not that "+
				"of this cluster; compare it with the output of annald --print-connection on that node", sum)}
		},
	}
}

func (t *trust) verifyChain(host string, chain []*x509.Certificate) error {
	options := x509.VerifyOptions{DNSName: host, Roots: t.roots, Intermediates: t.intermediates.Clone()}
	for _, certificate := range chain[1:] {
		options.Intermediates.AddCert(certificate)
	}
	if _, err := chain[0].Verify(options); err != nil {
		return &tls.CertificateVerificationError{UnverifiedCertificates: chain, Err: err}
	}
	return nil
}
