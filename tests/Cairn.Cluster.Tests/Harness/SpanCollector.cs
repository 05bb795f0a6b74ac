using System.Net;
using System.Net.Sockets;
using System.Text;
using System.Threading.Channels;
using Google.Protobuf;

namespace Cairn.Cluster.Tests.Harness;

/// <summary>A span as received by a collector. IDs are in hexadecimal.</summary>
public sealed record CollectedSpan(string Name, string TraceId, string SpanId, string ParentId);

/// <summary>Receives spans over OTLP/HTTP, like an OpenTelemetry collector.</summary>
public sealed class SpanCollector : IDisposable
{
    private readonly TcpListener _listener = new(IPAddress.Loopback, 0);
    private readonly Channel<CollectedSpan> _spans = Channel.CreateUnbounded<CollectedSpan>();

    public SpanCollector()
    {
        _listener.Start();
        _ = AcceptAsync();
    }

    public string Url => $"http://{_listener.LocalEndpoint}";

    public ChannelReader<CollectedSpan> Spans => _spans.Reader;

    public void Dispose() => _listener.Dispose();

    private static IEnumerable<ByteString> Fields(ByteString message, int number)
    {
        CodedInputStream input = message.CreateCodedInput();
        while (input.ReadTag() is > 0 and var tag)
        {
            if (WireFormat.GetTagFieldNumber(tag) == number)
            {
                yield return input.ReadBytes();
            }
            else
            {
                input.SkipLastField();
            }
        }
    }

    private async Task AcceptAsync()
    {
        while (true)
        {
            _ = ServeAsync(await _listener.AcceptTcpClientAsync());
        }
    }

    private async Task ServeAsync(TcpClient client)
    {
        using (client)
        {
            // In Latin-1 each byte is one character.
            using StreamReader request = new(client.GetStream(), Encoding.Latin1);
            bool isTraces = await request.ReadLineAsync() == "POST /v1/traces HTTP/1.1";
            char[] body = [];
            while (await request.ReadLineAsync() is { Length: > 0 } header)
            {
                body = header.Split(": ") is ["Content-Length", var length] ? new char[int.Parse(length)] : body;
            }

            await request.ReadBlockAsync(body);
            ByteString export = isTraces ? ByteString.CopyFrom(Encoding.Latin1.GetBytes(body)) : ByteString.Empty;
            foreach (
                ByteString span in Fields(export, 1)
                    .SelectMany(static r => Fields(r, 2))
                    .SelectMany(static s => Fields(s, 2))
            )
            {
                string Hex(int field) =>
                    Convert.ToHexStringLower((Fields(span, field).SingleOrDefault() ?? ByteString.Empty).Span);
                _spans.Writer.TryWrite(
                    new CollectedSpan(Fields(span, 5).Single().ToStringUtf8(), Hex(1), Hex(2), Hex(4))
                );
            }

            await client
                .GetStream()
                .WriteAsync("HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"u8.ToArray());
        }
    }
}
