using System.Buffers;
using Cairn.Buckets.Export;

namespace Cairn.S3.Api;

/// <summary>
/// A body that contains the credentials of its request. Its start is received before the request has a place, so a slow
/// client holds only a connection that can be evicted.
/// </summary>
/// <param name="memory">It counts toward the memory of idle connections, and is disposed with this stream.</param>
internal sealed class PrefetchedBody(Stream source, IMemoryOwner<byte> memory) : ForwardStream
{
    /// <summary>This covers a request for IAM or STS, and the fields of a form with all their headers.</summary>
    public const int MaxBytes = 64 << 10;

    private ReadOnlyMemory<byte> _unread;
    private bool _mayWait;

    /// <summary>Receives the start of the body. Reading beyond it fails until <see cref="AllowWaiting"/>.</summary>
    public async Task FillAsync(CancellationToken token)
    {
        Memory<byte> room = memory.Memory;
        int length = await source.ReadAtLeastAsync(room, room.Length, throwOnEndOfStream: false, token);
        _unread = room[..length];

        // The end of a body needs no waiting.
        _mayWait = length < room.Length;
    }

    /// <summary>Lets the rest be read, once the request has a place.</summary>
    public void AllowWaiting() => _mayWait = true;

    public override async ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default)
    {
        if (_unread.IsEmpty)
        {
            Require(
                _mayWait,
                MaxMessageLengthExceeded,
                "Only the file of a form can extend beyond 64 KiB of the body."
            );
            return await source.ReadAsync(buffer, cancellationToken);
        }

        int length = Math.Min(_unread.Length, buffer.Length);
        _unread[..length].CopyTo(buffer);
        _unread = _unread[length..];
        return length;
    }

    protected override void Dispose(bool disposing)
    {
        _unread = default;
        memory.Dispose();
        base.Dispose(disposing);
    }
}
