package thalweg

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"unicode/utf16"
)

func TestEndpointsAreTakenAsPeoplePasteThem(t *testing.T) {
	given := " HTTP://127.0.0.1:4567/ ,[::1]:4567,\ufeffnode-1.example.com:4567\r\n,http://thalweg.internal"
	found, err := parseEndpoints([]string{given})
	expected := "[{http 127.0.0.1:4567} { [::1]:4567} { node-1.example.com:4567} {http thalweg.internal:80}]"
	if err != nil || fmt.Sprint(found) != expected {
		t.Fatal(found, err)
	}
}

func TestAFileWithAnAccessKeyIsReadAsPeopleSaveIt(t *testing.T) {
	profiles := "[other]\naws_access_key_id=B\naws_secret_access_key=C\n[default]\naws_access_key_id=AK1\naws_secret_access_key=s/1="
	wide := "\xff\xfe"
	for _, unit := range utf16.Encode([]rune(profiles)) {
		wide += string([]byte{byte(unit), byte(unit >> 8)})
	}
	for _, content := range []string{
		"aws_access_key_id = AK1\naws_secret_access_key = s/1=\n",
		"\ufeffexport AWS_ACCESS_KEY_ID=AK1\r\nexport AWS_SECRET_ACCESS_KEY='s/1='\r\n",
		"AWS_ACCESS_KEY_ID      AK1\nAWS_SECRET_ACCESS_KEY  s/1=\n",
		`{"id": "AK1", "secret": "s/1="}`,
		profiles,
		wide,
	} {
		if key, ok := accessKeyIn(decodeText([]byte(content))); !ok || key.ID != "AK1" || key.Secret != "s/1=" {
			t.Fatalf("%q: %s", content, key)
		}
	}
}

func TestTheSharedCredentialsFilesAreReadAsInEveryLanguage(t *testing.T) {
	const folder = "../../tests/clients/conformance/credentials/"
	table, err := os.ReadFile(folder + "expected.tsv")
	if err != nil {
		t.Fatal(err)
	}
	for row := range strings.Lines(string(table)) {
		name, expected, hasKey := strings.Cut(strings.TrimSuffix(row, "\n"), "\t")
		key, err := readAccessKey(folder + name)
		if hasKey && (err != nil || key.ID+"\t"+key.Secret != expected) {
			t.Errorf("%s: %v, %v", name, key, err)
		}
		if !hasKey && !strings.Contains(fmt.Sprint(err), "contains no access key") {
			t.Errorf("%s: %v, %v", name, key, err)
		}
	}
}

func TestASecretIsNotPrinted(t *testing.T) {
	cluster := Cluster{AccessKey: AccessKey{ID: "AK1", Secret: "hidden"}}
	for _, verb := range []string{"%v", "%+v", "%#v", "%s"} {
		if text := fmt.Sprintf(verb, cluster); strings.Contains(text, "hidden") {
			t.Fatal(text)
		}
	}
}
