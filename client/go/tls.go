package annal

import (
	"bytes"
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
	fingerprints [][sha256.Size]byte // of cluster certificates; if there are any, nothing else is trusted
	roots        *x509.CertPool      // nil for the system's authorities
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
	for block, rest := pem.Decode(content); block != nil; block, rest = pem.Decode(rest) {
		certificate, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			continue // a bundle can also hold keys, and certificates that Go rejects
		}
		if t.roots == nil {
			t.roots = x509.NewCertPool()
		}
		if slices.Contains(certificate.DNSNames, clusterName) {
			t.fingerprints = append(t.fingerprints, sha256.Sum256(block.Bytes))
		} else if bytes.Equal(certificate.RawSubject, certificate.RawIssuer) {
			t.roots.AddCert(certificate) // as in the other clients, a chain must end at a root
		}
	}
	if t.roots == nil {
		return errors.New("the file that ca names contains no certificate")
	}
	return nil
}

func (t *trust) tlsConfig(host string) *tls.Config {
	if len(t.fingerprints) == 0 {
		return &tls.Config{MinVersion: tls.VersionTLS13, ServerName: host, RootCAs: t.roots}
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
