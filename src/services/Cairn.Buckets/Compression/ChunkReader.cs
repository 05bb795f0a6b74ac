using System.Runtime.CompilerServices;
using Cairn.Common;

namespace Cairn.Buckets.Compression;

/// <summary>Cuts a sequence of chunks at other boundaries. The caller knows how many bytes there are.</summary>
internal sealed class ChunkReader(IAsyncEnumerator<ReadOnlyMemory<byte>> chunks) : IAsyncDisposable
{
    private ReadOnlyMemory<byte> _unread;

    /// <summary>Returns at least one byte, without a copy. The result is valid until the next call.</summary>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public async ValueTask<ReadOnlyMemory<byte>> ReadAsync(int maxBytes)
    {
        while (_unread.IsEmpty)
        {
            bool hasChunk = await chunks.MoveNextAsync();
            Invariant.Require(hasChunk, "more bytes of a blob are read than were requested");
            _unread = chunks.Current;
        }

        ReadOnlyMemory<byte> taken = _unread[..Math.Min(maxBytes, _unread.Length)];
        _unread = _unread[taken.Length..];
        return taken;
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    public async ValueTask FillAsync(Memory<byte> buffer)
    {
        while (!buffer.IsEmpty)
        {
            ReadOnlyMemory<byte> data = await ReadAsync(buffer.Length);
            data.CopyTo(buffer);
            buffer = buffer[data.Length..];
        }
    }

    public ValueTask DisposeAsync() => chunks.DisposeAsync();
}
