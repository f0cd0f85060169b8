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

func bootstrap() string {
	response := must(http.Get(stream + "/bootstrap"))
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
		response := must(http.Get(stream + "?offset=" + offset))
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
	event := map[string]string{}
	lines := bufio.NewScanner(response.Body)
	for response.StatusCode == http.StatusOK && lines.Scan() {
		if name, value, isField := strings.Cut(lines.Text(), ":"); isField {
			event[name] = strings.TrimPrefix(value, " ")
		} else if lines.Text() == "" {
			offset = event["id"]
			if event["event"] == "data" {
				fmt.Println("messages", event["data"])
			} else if strings.Contains(event["data"], "streamClosed") {
				return offset, true
			}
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
