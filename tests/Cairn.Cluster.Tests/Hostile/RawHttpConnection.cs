using System.Buffers.Text;
using System.Net;
using System.Net.Sockets;

namespace Cairn.Cluster.Tests.Hostile;

/// <summary>Sends prebuilt requests, and discards their responses with as little CPU time as possible.</summary>
internal sealed class RawHttpConnection : IDisposable
{
    /// <summary>All connections receive bodies into this buffer, because nobody reads them.</summary>
    private static readonly byte[] Discarded = new byte[256 << 10];

    private readonly Socket _socket = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp)
    {
        NoDelay = true,
    };
    private readonly byte[] _head = new byte[8192];

    public async Task ConnectAsync(IPAddress source, IPEndPoint gateway, CancellationToken token)
    {
        // Small buffers bound the memory and the copying that a stalled connection costs the host.
        _socket.SendBufferSize = 128 << 10;
        _socket.ReceiveBufferSize = 128 << 10;
        _socket.Bind(new IPEndPoint(source, 0));
        await _socket.ConnectAsync(gateway, token);
    }

    public async Task SendAsync(ReadOnlyMemory<byte> data, CancellationToken token) =>
        await _socket.SendAsync(data, token);

    /// <returns>The status of the response.</returns>
    public async Task<int> ExchangeAsync(RawHttpRequest request, CancellationToken token)
    {
        await SendAsync(request.Head, token);
        if (!request.Body.IsEmpty)
        {
            await SendAsync(request.Body, token);
        }

        int received = 0;
        int headEnd = -1;
        while (headEnd < 0)
        {
            received += await ReceiveAsync(_head.AsMemory(received), token);
            headEnd = _head.AsSpan(0, received).IndexOf("\r\n\r\n"u8);
        }

        int receivedBody = received - headEnd - "\r\n\r\n".Length;
        long remaining = ParseNumberAfter(_head.AsSpan(0, headEnd), "Content-Length: "u8) - receivedBody;
        while (remaining > 0)
        {
            remaining -= await ReceiveAsync(Discarded, token);
        }

        if (_head.AsSpan(0, headEnd).IndexOf("Transfer-Encoding"u8) >= 0)
        {
            throw new IOException("the gateway keeps a slow response alive, so its end is unknown");
        }

        return ParseNumberAfter(_head, "HTTP/1.1 "u8);
    }

    public async Task<int> ReceiveAsync(Memory<byte> buffer, CancellationToken token)
    {
        int count = await _socket.ReceiveAsync(buffer, token);
        if (count == 0)
        {
            throw new IOException("the gateway has closed the connection");
        }

        return count;
    }

    public void Dispose() => _socket.Dispose();

    /// <returns>Zero if the text lacks the label.</returns>
    private static int ParseNumberAfter(ReadOnlySpan<byte> text, ReadOnlySpan<byte> label)
    {
        int index = text.IndexOf(label);
        if (index < 0)
        {
            return 0;
        }

        return Utf8Parser.TryParse(text[(index + label.Length)..], out int number, out _) ? number : 0;
    }
}
