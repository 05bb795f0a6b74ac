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
    // These are the field numbers of the OTLP messages ExportTraceServiceRequest, ResourceSpans, ScopeSpans and Span.
    private const int ResourceSpansField = 1;
    private const int ScopeSpansField = 2;
    private const int SpansField = 2;
    private const int TraceIdField = 1;
    private const int SpanIdField = 2;
    private const int ParentSpanIdField = 4;
    private const int NameField = 5;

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

    /// <summary>Returns every value of a length-delimited field of a Protobuf message.</summary>
    private static IEnumerable<ByteString> ReadFields(ByteString message, int number)
    {
        CodedInputStream input = message.CreateCodedInput();
        for (uint tag = input.ReadTag(); tag != 0; tag = input.ReadTag())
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

    private static string ReadId(ByteString span, int field)
    {
        ByteString id = ReadFields(span, field).SingleOrDefault() ?? ByteString.Empty;
        return Convert.ToHexStringLower(id.Span);
    }

    /// <summary>Reads the headers of an HTTP request, and returns the body that follows them.</summary>
    private static async Task<ByteString> ReadBodyAsync(StreamReader request)
    {
        int length = 0;
        string? header = await request.ReadLineAsync();
        while (!string.IsNullOrEmpty(header))
        {
            if (header.Split(": ") is ["Content-Length", string value])
            {
                length = int.Parse(value);
            }

            header = await request.ReadLineAsync();
        }

        char[] body = new char[length];
        await request.ReadBlockAsync(body);
        return ByteString.CopyFrom(Encoding.Latin1.GetBytes(body));
    }

    private void CollectSpans(ByteString export)
    {
        IEnumerable<ByteString> spans = ReadFields(export, ResourceSpansField)
            .SelectMany(static resource => ReadFields(resource, ScopeSpansField))
            .SelectMany(static scope => ReadFields(scope, SpansField));
        foreach (ByteString span in spans)
        {
            CollectedSpan collected = new(
                ReadFields(span, NameField).Single().ToStringUtf8(),
                ReadId(span, TraceIdField),
                ReadId(span, SpanIdField),
                ReadId(span, ParentSpanIdField)
            );
            _spans.Writer.TryWrite(collected);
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
            string? requestLine = await request.ReadLineAsync();
            ByteString body = await ReadBodyAsync(request);
            if (requestLine == "POST /v1/traces HTTP/1.1")
            {
                CollectSpans(body);
            }

            await client
                .GetStream()
                .WriteAsync("HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"u8.ToArray());
        }
    }
}
