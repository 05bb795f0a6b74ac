using Cairn.Messaging.DataPlane.Transport;

namespace Cairn.Messaging.Tests.DataPlane;

/// <summary>Returns bytes in chunks of chosen sizes and then ends the stream. It records what is sent.</summary>
internal sealed class ChunkedChannel(byte[] bytes, Func<int> nextChunk) : IByteChannel
{
    private int _at;

    public MemoryStream Sent { get; } = new();

    public bool HasHungUp => _at == bytes.Length;

    public ValueTask<int> ReceiveAsync(Memory<byte> buffer, CancellationToken cancellationToken)
    {
        int chunk = Math.Max(1, nextChunk());
        int available = Math.Min(buffer.Length, bytes.Length - _at);
        int length = Math.Min(chunk, available);
        bytes.AsMemory(_at, length).CopyTo(buffer);
        _at += length;
        return ValueTask.FromResult(length);
    }

    public ValueTask SendAsync(ReadOnlyMemory<byte> sent, CancellationToken cancellationToken)
    {
        Sent.Write(sent.Span);
        return ValueTask.CompletedTask;
    }

    public ValueTask SendAsync(List<ArraySegment<byte>> parts, CancellationToken cancellationToken)
    {
        foreach (ArraySegment<byte> part in parts)
        {
            Sent.Write(part);
        }

        return ValueTask.CompletedTask;
    }

    public void Abort() { }

    public void Dispose() { }
}
