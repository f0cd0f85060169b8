// A reader on Go's net/http and bufio.Scanner. test_stock.py describes its input and output.
package main

import (
	"bufio"
	"fmt"
	"io"
	"log"
	"mime"
	"mime/multipart"
	"net/http"
	"os"
	"strings"
	"time"
)

var stream = os.Args[1]

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func pause() {
	fmt.Println("paused")
	fmt.Scanln()
}

func fail(response *http.Response) {
	log.Fatalf("%s: %s", response.Status, must(io.ReadAll(response.Body)))
}

func get(suffix string) *http.Response {
	response := must(http.Get(stream + suffix))
	if response.StatusCode != http.StatusOK {
		fail(response)
	}
	return response
}

// isRefusal says whether a retry would get the same status.
func isRefusal(status int) bool {
	return status/100 == 4 && status != 408 && status != 429
}

func bootstrap() string {
	response := get("/bootstrap")
	defer response.Body.Close()
	_, parameters, _ := mime.ParseMediaType(response.Header.Get("Content-Type"))
	parts := multipart.NewReader(response.Body, parameters["boundary"])
	fmt.Printf("snapshot %s\n", must(io.ReadAll(must(parts.NextPart()))))
	for part, err := parts.NextPart(); err != io.EOF; part, err = parts.NextPart() {
		fmt.Printf("messages [%s]\n", must(io.ReadAll(must(part, err))))
	}
	return response.Header.Get("Stream-Next-Offset")
}

func catchUp(offset string) string {
	for {
		response := get("?offset=" + offset)
		fmt.Printf("messages %s\n", must(io.ReadAll(response.Body)))
		response.Body.Close()
		offset = response.Header.Get("Stream-Next-Offset")
		if response.Header.Get("Stream-Up-To-Date") == "true" {
			return offset
		}
	}
}

// follow reads one SSE response. It returns where to continue, and whether the stream is closed.
func follow(offset string) (string, bool) {
	response, err := http.Get(stream + "?live=sse&offset=" + offset)
	if err != nil {
		return offset, false
	}
	defer response.Body.Close()
	if isRefusal(response.StatusCode) {
		fail(response)
	}
	event := map[string][]string{}
	lines := bufio.NewScanner(response.Body)
	for response.StatusCode == http.StatusOK && lines.Scan() {
		if name, value, isField := strings.Cut(lines.Text(), ":"); isField {
			event[name] = append(event[name], strings.TrimPrefix(value, " "))
		} else if lines.Text() == "" {
			offset = event["id"][0]
			data := strings.Join(event["data"], "\n")
			if event["event"][0] == "data" {
				fmt.Println("messages", data)
			} else if strings.Contains(data, "streamClosed") {
				return offset, true
			}
			event = map[string][]string{}
		}
	}
	if lines.Err() == bufio.ErrTooLong {
		log.Fatal(lines.Err())
	}
	return offset, false
}

func main() {
	offset := bootstrap()
	pause()
	offset = catchUp(offset)
	pause()
	for isClosed := false; !isClosed; time.Sleep(200 * time.Millisecond) {
		offset, isClosed = follow(offset)
	}
}
