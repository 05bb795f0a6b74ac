using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using System.Text;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Volumes.Transfer;

/// <summary>
/// Reads an untrusted stream in the <see cref="RbdDiff"/> format. The caller has already read <see cref="RbdDiff.Magic"/>.
/// </summary>
internal sealed class RbdDiffReader(Stream input)
{
    private readonly byte[] _scratch = new byte[sizeof(ulong)];
    private long _position = RbdDiff.Magic.Length;
    private byte _next;

    /// <summary>Reads the header. Call this first.</summary>
    /// <exception cref="CliException">The stream is corrupted. The message gives the position.</exception>
    public async Task<DiffHeader> ReadHeaderAsync(CancellationToken cancellationToken)
    {
        (string? from, string? to, long? size) = (null, null, null);
        while (true)
        {
            _next = (await ReadExactlyAsync(1, cancellationToken)).Span[0];
            switch (_next)
            {
                case RbdDiff.Tag.From:
                    from = await ReadSnapshotNameAsync(cancellationToken);
                    break;
                case RbdDiff.Tag.To:
                    to = await ReadSnapshotNameAsync(cancellationToken);
                    break;
                case RbdDiff.Tag.Size:
                    size = await ReadInt64Async(cancellationToken);
                    break;
                default:
                    return new DiffHeader(from, to, size ?? throw CreateCorruptionError("the volume size is missing from the header"));
            }
        }
    }

    /// <summary>Reads the records in stream order, splitting large ones into chunks.</summary>
    /// <exception cref="CliException">The stream is corrupted or truncated. The message gives the position.</exception>
    public async IAsyncEnumerable<DiffRecord> ReadRecordsAsync([EnumeratorCancellation] CancellationToken cancellationToken)
    {
        for (; _next != RbdDiff.Tag.End; _next = (await ReadExactlyAsync(1, cancellationToken)).Span[0])
        {
            if (_next is not (RbdDiff.Tag.Data or RbdDiff.Tag.Zero))
            {
                throw CreateCorruptionError($"unknown record type {_next}");
            }

            long offset = await ReadInt64Async(cancellationToken);
            long length = await ReadInt64Async(cancellationToken);
            if (offset > long.MaxValue - length)
            {
                throw CreateCorruptionError($"the extent of {length} bytes at offset {offset} is out of bounds");
            }

            if (_next == RbdDiff.Tag.Zero)
            {
                yield return new DiffRecord(offset, length, null);
                continue;
            }

            while (length > 0)
            {
                byte[] data = new byte[Math.Min(length, RbdDiff.ChunkBytes)];
                await ReadExactlyAsync(data, cancellationToken);
                yield return new DiffRecord(offset, data.Length, data);
                (offset, length) = (offset + data.Length, length - data.Length);
            }
        }
    }

    private async Task<string> ReadSnapshotNameAsync(CancellationToken cancellationToken)
    {
        uint length = BinaryPrimitives.ReadUInt32LittleEndian((await ReadExactlyAsync(sizeof(uint), cancellationToken)).Span);
        if (length is 0 or > RbdDiff.MaxNameBytes)
        {
            throw CreateCorruptionError($"invalid snapshot name length {length}");
        }

        byte[] name = new byte[length];
        await ReadExactlyAsync(name, cancellationToken);
        return Encoding.UTF8.GetString(name);
    }

    private async Task<long> ReadInt64Async(CancellationToken cancellationToken)
    {
        ulong number = BinaryPrimitives.ReadUInt64LittleEndian((await ReadExactlyAsync(sizeof(ulong), cancellationToken)).Span);
        return number <= long.MaxValue ? (long)number : throw CreateCorruptionError($"offset or size {number} is out of range");
    }

    private async Task<ReadOnlyMemory<byte>> ReadExactlyAsync(int bytes, CancellationToken cancellationToken)
    {
        await ReadExactlyAsync(_scratch.AsMemory(0, bytes), cancellationToken);
        return _scratch.AsMemory(0, bytes);
    }

    private async Task ReadExactlyAsync(Memory<byte> bytes, CancellationToken cancellationToken)
    {
        int read = await input.ReadAtLeastAsync(bytes, bytes.Length, throwOnEndOfStream: false, cancellationToken);
        _position += read;
        if (read < bytes.Length)
        {
            throw new CliException(
                ErrorCode.FileTruncated, $"the diff is truncated after {_position} bytes; the export or transfer was probably interrupted");
        }
    }

    private CliException CreateCorruptionError(string reason) =>
        new(ErrorCode.FileCorrupt, $"the diff is corrupt near byte {_position}: {reason}");
}
