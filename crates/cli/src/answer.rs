//! Prints the AI answers and chats of the client packages as text (`docs/guides/ai-answers.md`).

mod chat;
mod node;
mod text_streams;

pub(crate) use self::chat::{ANSWER_PREFIX, CHAT_PREFIX, Chat};
use self::node::Node;
pub(crate) use self::text_streams::TextStreams;
use crate::address::StreamAddress;
use crate::failure::hint::shell;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::screen::{end_line, print, say};

/// Joins the events of an answer, page by page.
pub(crate) struct Joiner {
    /// Quoted for a shell.
    stream: String,
    transcript: Transcript,
}

#[derive(Default)]
struct Transcript {
    /// The text that is not printed yet.
    out: String,
    /// The part that the last line belongs to, if that line is open.
    open_part: Option<String>,
    /// The escape of the first half of a surrogate pair, with which the last token has ended.
    half: String,
    has_events: bool,
    is_edited: bool,
    /// The conversation up to the question was printed with an earlier answer.
    is_continued: bool,
    state: Option<&'static str>,
}

impl Joiner {
    pub(crate) fn new(stream: &StreamAddress) -> Self {
        Self { stream: shell(&stream.to_string()), transcript: Transcript::default() }
    }

    /// Prints the events in a JSON array.
    pub(crate) fn print(&mut self, page: &[u8]) -> Outcome {
        let (events, transcript) = (Node::parse(page).elements(), &mut self.transcript);
        for &event in &events {
            transcript.add(event);
        }
        if !events.is_empty() && !transcript.has_events {
            let what = format!("{} is not an answer or a chat with an answer", self.stream);
            return Err(Failure::new(Exit::Usage, what).hint("omit --join to get the messages"));
        }
        self.flush()
    }

    /// Prints what a record of a chat changes.
    fn print_changes(&mut self, record: Node<'_>) -> Outcome {
        self.transcript.changes(record);
        self.flush()
    }

    fn flush(&mut self) -> Outcome {
        print(std::mem::take(&mut self.transcript.out).as_bytes())?;
        if std::mem::take(&mut self.transcript.is_edited) {
            end_line()?;
            say("a page has edited this chat; only the console shows its messages after that");
        }
        Ok(())
    }

    /// Says how the answer has ended. Further events are those of the next answer of a chat.
    pub(crate) fn finish(&mut self) -> Outcome {
        end_line()?;
        say(format_args!("the answer {}", self.transcript.state.unwrap_or("has not ended")));
        self.transcript = Transcript { is_continued: true, ..Transcript::default() };
        Ok(())
    }
}

impl Transcript {
    fn add(&mut self, event: Node<'_>) {
        match event.kind().as_str() {
            "start" => self.start(&event.get("messages").elements()),
            "token" if !event.get("text").is_missing() => self.delta(event.get("text")),
            "chunk" if !event.get("chunk").is_missing() => self.chunk(event.get("chunk")),
            "changes" => self.changes(event),
            "end" => {
                self.close_line();
                self.state = match event.get("reason").text().as_deref() {
                    Some("interrupted") => Some("was interrupted"),
                    Some("error") => Some("has failed"),
                    Some("stopped") => self.state.or(Some("was stopped")),
                    _ => self.state.or(Some("is complete")),
                };
            }
            "heartbeat" => {}
            _ => return,
        }
        self.has_events = true;
    }

    /// The conversation up to the question. It ends with the assistant's message if the model goes
    /// on after tool results.
    fn start(&mut self, messages: &[Node<'_>]) {
        let is_question = |it: &Node<'_>| it.get("role").text().as_deref() != Some("assistant");
        let first = if self.is_continued {
            messages.len() - usize::from(messages.last().is_some_and(is_question))
        } else {
            0
        };
        messages[first..].iter().for_each(|&message| self.message(message));
    }

    fn changes(&mut self, holder: Node<'_>) {
        for change in holder.get("changes").elements() {
            self.is_edited |= change.kind() != "result";
            self.tool_result(change.get("result"));
        }
    }

    /// An earlier message of the conversation.
    fn message(&mut self, message: Node<'_>) {
        let role = message.get("role").text().unwrap_or_default();
        for part in message.get("parts").elements() {
            let kind = part.kind();
            match kind.as_str() {
                "text" => self.line(&role, part.get("text")),
                "reasoning" => self.line("reasoning", part.get("text")),
                _ if !part.get("toolCallId").is_missing() => {
                    let name = part.get("toolName").text();
                    let name = name.as_deref().or(kind.strip_prefix("tool-")).unwrap_or_default();
                    self.line(&format!("tool call {name}"), part.get("input"));
                    self.tool_result(part);
                }
                _ => self.attachment(&kind, part),
            }
        }
        let state = message.get("metadata").get("answerState");
        if !state.is_missing() {
            self.line("answer", state);
        }
    }

    /// A chunk of the AI SDK's UI message stream.
    fn chunk(&mut self, chunk: Node<'_>) {
        let kind = chunk.kind();
        match kind.as_str() {
            "text-delta" | "reasoning-delta" => {
                let label = if kind == "text-delta" { "assistant" } else { "reasoning" };
                let part = format!("{label} {}", chunk.get("id").json());
                if self.open_part.as_ref() != Some(&part) {
                    self.close_line();
                    self.out.extend([label, ": "]);
                    self.open_part = Some(part);
                }
                self.delta(chunk.get("delta"));
            }
            "tool-input-available" | "tool-input-error" => {
                let name = chunk.get("toolName").text().unwrap_or_default();
                self.line(&format!("tool call {name}"), chunk.get("input"));
                self.tool_result(chunk);
            }
            "tool-output-available" | "tool-output-error" => self.tool_result(chunk),
            "tool-approval-request" => {
                self.line("tool waits for approval", chunk.get("toolCallId"));
            }
            "tool-output-denied" => self.line("tool denied", chunk.get("toolCallId")),
            "error" => {
                self.line("error", chunk.get("errorText"));
                self.state = Some("has failed");
            }
            "finish" if chunk.get("finishReason").text().as_deref() == Some("error") => {
                self.state = Some("has failed");
            }
            "abort" => self.state = self.state.or(Some("was stopped")),
            _ => self.attachment(&kind, chunk),
        }
    }

    fn tool_result(&mut self, holder: Node<'_>) {
        for (label, member) in
            [("tool approval", "approval"), ("tool result", "output"), ("tool error", "errorText")]
        {
            if !holder.get(member).is_missing() {
                self.line(label, holder.get(member));
            }
        }
    }

    /// A file, a source or data of the application. The URL of a file can be its whole content.
    fn attachment(&mut self, kind: &str, part: Node<'_>) {
        let member = match kind {
            "file" => "mediaType",
            "source-url" => "url",
            "source-document" => "title",
            _ if kind.starts_with("data-") => "data",
            _ => return,
        };
        self.line(kind, part.get(member));
    }

    fn line(&mut self, label: &str, value: Node<'_>) {
        self.close_line();
        let text = value.text().unwrap_or_else(|| value.json().to_owned());
        self.out.extend([label, ": ", &text, "\n"]);
    }

    fn close_line(&mut self) {
        if self.open_part.take().is_some() {
            self.out.push('\n');
        }
    }

    fn delta(&mut self, text: Node<'_>) {
        self.out.push_str(&text.continued_text(&mut self.half));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn joined(events: &str) -> (String, Option<&'static str>) {
        let mut transcript = Transcript::default();
        Node::parse(events.as_bytes()).elements().into_iter().for_each(|it| transcript.add(it));
        (transcript.out, transcript.state)
    }

    #[test]
    fn tokens_are_joined_also_within_a_surrogate_pair() {
        let events = r#"[{"type":"start"}, {"type":"token","text":"Z\u00fc \ud83d"},
            {"type":"token","text":""}, {"type":"token","text":"\ude42 \\ud83d"},
            {"type":"token","text":"\n"}, {"type":"end","reason":"stopped"}]"#;
        assert_eq!(joined(events), ("Zü 🙂 \\ud83d\n".to_owned(), Some("was stopped")));
    }

    #[test]
    fn a_chat_has_its_earlier_messages_its_tool_calls_and_its_failure() {
        let events = r#"[{"type":"start","messages":[
                {"role":"assistant","parts":[{"type":"step-start"},
                    {"type":"tool-find","toolCallId":"a","input":{},"output":7}],
                    "metadata":{"answerState":"stopped"}},
                {"role":"user","parts":[{"type":"text","text":"Where?"}]}]},
            {"type":"chunk","chunk":{"type":"text-delta","id":"t","delta":"I "}},
            {"type":"heartbeat"},
            {"type":"chunk","chunk":{"type":"text-delta","id":"t","delta":"look."}},
            {"type":"chunk","chunk":{"type":"tool-input-available","toolName":"track",
                "input":{"id":12345678901234567890123}}},
            {"type":"changes","changes":[{"type":"result","result":{"output":"Bern"}}]},
            {"type":"chunk","chunk":{"type":"error","errorText":"overloaded"}},
            {"type":"end","reason":"complete"}]"#;
        let expected = "tool call find: {}\ntool result: 7\nanswer: stopped\n\
            user: Where?\nassistant: I look.\n\
            tool call track: {\"id\":12345678901234567890123}\ntool result: Bern\n\
            error: overloaded\n";
        assert_eq!(joined(events), (expected.to_owned(), Some("has failed")));
    }
}
