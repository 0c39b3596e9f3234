package thalweg

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"time"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// AccessKey is an access key of the cluster, from `thalweg admin access-key create`.
type AccessKey struct {
	ID     string
	Secret string
}

// String returns the id only, so that the secret gets into no log.
func (k AccessKey) String() string { return "access key " + k.ID }

// GoString is String for the verb %#v.
func (k AccessKey) GoString() string { return k.String() }

// authorization returns the metadata that shows the key with one call. The secret stays here.
func (k AccessKey) authorization(method string, now time.Time) string {
	var nonce [8]byte
	// Never fails: the runtime ends the program if the system has no random numbers.
	_, _ = rand.Read(nonce[:])
	claim := fmt.Sprintf("%s:%d:%x", k.ID, now.UnixMilli(), nonce)
	signature := hmac.New(sha256.New, []byte(k.Secret))
	signature.Write([]byte(claim + ":" + method))
	return "THALWEG-HMAC-SHA256 " + claim + ":" + hex.EncodeToString(signature.Sum(nil))
}

// findAccessKey returns the key that the environment names, in the order of the `thalweg` command; nil if there is none.
func findAccessKey(variable func(string) string) (*AccessKey, error) {
	if path := strings.TrimSpace(variable("THALWEG_CREDENTIALS")); path != "" {
		return readAccessKey(path)
	}
	key := AccessKey{
		ID:     strings.TrimSpace(variable("AWS_ACCESS_KEY_ID")),
		Secret: strings.TrimSpace(variable("AWS_SECRET_ACCESS_KEY")),
	}
	if key.ID == "" || key.Secret == "" {
		return nil, nil
	}
	return &key, nil
}

// readAccessKey reads a file as `thalweg --credentials` takes it.
func readAccessKey(path string) (*AccessKey, error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, invalid("cannot read the access key: %w", err)
	}
	key, ok := accessKeyIn(decodeText(content))
	if !ok {
		return nil, invalid("%s: the file contains no access key: expected the lines `aws_access_key_id = ID` and "+
			"`aws_secret_access_key = SECRET`, or the JSON that `thalweg admin access-key create` prints", path)
	}
	if strings.HasPrefix(key.Secret, "sealed:") {
		return nil, invalid("%s: the secret is sealed and can be read only by the `thalweg` command: create a key for this "+
			"program with `thalweg admin access-key create`", path)
	}
	return &key, nil
}

// decodeText decodes UTF-8 and, as editors on Windows save it, UTF-16.
func decodeText(content []byte) string {
	var order binary.ByteOrder
	switch {
	case strings.HasPrefix(string(content), "\xff\xfe"):
		order = binary.LittleEndian
	case strings.HasPrefix(string(content), "\xfe\xff"):
		order = binary.BigEndian
	default:
		return strings.TrimPrefix(string(content), "\ufeff")
	}
	units := make([]uint16, 0, len(content)/2)
	for at := 2; at+1 < len(content); at += 2 {
		units = append(units, order.Uint16(content[at:]))
	}
	return string(utf16.Decode(units))
}

func accessKeyIn(text string) (AccessKey, bool) {
	var key AccessKey
	if json.Unmarshal([]byte(text), &key) != nil {
		key = accessKeyInLines(text)
	}
	return key, key.ID != "" && key.Secret != "" && !strings.ContainsRune(key.ID+key.Secret, utf8.RuneError)
}

// accessKeyInLines reads the profile `default` of a credentials file, or the commands that set the two variables.
func accessKeyInLines(text string) AccessKey {
	var key AccessKey
	isDefault := true
	for line := range strings.Lines(text) {
		line = strings.TrimFunc(withoutComment(line), isInvisible)
		if strings.HasPrefix(line, "[") {
			section, _, _ := strings.Cut(line, "]")
			isDefault = strings.Trim(section, "[ \t") == "default"
			continue
		}
		for _, word := range []string{"export ", "set ", "$env:"} {
			line = strings.TrimPrefix(line, word)
		}
		end := strings.IndexFunc(line, isSeparator)
		if !isDefault || end < 0 {
			continue
		}
		value := strings.Trim(strings.TrimLeftFunc(line[end:], isSeparator), `"'`)
		switch strings.ToLower(line[:end]) {
		case "aws_access_key_id":
			key.ID = value
		case "aws_secret_access_key":
			key.Secret = value
		}
	}
	return key
}

// withoutComment removes what begins with `#` or `;` after white space, unless that is quoted or begins the value.
func withoutComment(line string) string {
	var previous rune
	for at, sign := range line {
		if before := line[:at]; (sign == '#' || sign == ';') && unicode.IsSpace(previous) {
			isQuoted := strings.Count(before, `"`)%2 == 1 || strings.Count(before, "'")%2 == 1
			if !isQuoted && (strings.Contains(before, "]") || len(strings.FieldsFunc(before, isSeparator)) > 1) {
				return before
			}
		}
		previous = sign
	}
	return line
}

func isSeparator(r rune) bool { return r == '=' || unicode.IsSpace(r) }

// isInvisible matches what pasted text often has around it.
func isInvisible(r rune) bool { return unicode.IsSpace(r) || !unicode.IsGraphic(r) }
