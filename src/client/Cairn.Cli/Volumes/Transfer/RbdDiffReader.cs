using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using System.Text;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Volumes.Transfer;

/// <summary>
/// Reads a stream in the format of <see cref="RbdDiff"/>, which anybody may have made. <see cref="RbdDiff.Magic"/> has been read.
/// </summary>
internal sealed class RbdDiffReader(Stream input)
{
    private readonly byte[] _small = new byte[sizeof(ulong)];
    private long _position = RbdDiff.Magic.Length;
    private byte _next;

    /// <summary>Reads the header. Call this first.</summary>
    /// <exception cref="CliException">It is damaged; the message says where.</exception>
    public async Task<DiffHeader> ReadHeaderAsync(CancellationToken cancellationToken)
    {
        (string? from, string? to, long? size) = (null, null, null);
        while (true)
        {
            _next = (await FillAsync(1, cancellationToken)).Span[0];
            switch (_next)
            {
                case RbdDiff.Tag.From:
                    from = await ReadNameAsync(cancellationToken);
                    break;
                case RbdDiff.Tag.To:
                    to = await ReadNameAsync(cancellationToken);
                    break;
                case RbdDiff.Tag.Size:
                    size = await ReadNumberAsync(cancellationToken);
                    break;
                default:
                    return new DiffHeader(from, to, size ?? throw Damaged("there is no size before the first change"));
            }
        }
    }

    /// <summary>The changes, in the order in which they come, large ones in pieces.</summary>
    /// <exception cref="CliException">It is damaged, or ends early; the message says where.</exception>
    public async IAsyncEnumerable<DiffRecord> ReadRecordsAsync([EnumeratorCancellation] CancellationToken cancellationToken)
    {
        for (; _next != RbdDiff.Tag.End; _next = (await FillAsync(1, cancellationToken)).Span[0])
        {
            if (_next is not (RbdDiff.Tag.Data or RbdDiff.Tag.Zero))
            {
                throw Damaged($"no change begins with the byte {_next}");
            }

            long offset = await ReadNumberAsync(cancellationToken);
            long length = await ReadNumberAsync(cancellationToken);
            if (offset > long.MaxValue - length)
            {
                throw Damaged($"{length} bytes at {offset} are past all ends");
            }

            if (_next == RbdDiff.Tag.Zero)
            {
                yield return new DiffRecord(offset, length, null);
                continue;
            }

            while (length > 0)
            {
                byte[] data = new byte[Math.Min(length, RbdDiff.PieceBytes)];
                await FillAsync(data, cancellationToken);
                yield return new DiffRecord(offset, data.Length, data);
                (offset, length) = (offset + data.Length, length - data.Length);
            }
        }
    }

    private async Task<string> ReadNameAsync(CancellationToken cancellationToken)
    {
        uint length = BinaryPrimitives.ReadUInt32LittleEndian((await FillAsync(sizeof(uint), cancellationToken)).Span);
        if (length is 0 or > RbdDiff.NameBytesMax)
        {
            throw Damaged($"a snapshot's name has {length} bytes");
        }

        byte[] name = new byte[length];
        await FillAsync(name, cancellationToken);
        return Encoding.UTF8.GetString(name);
    }

    private async Task<long> ReadNumberAsync(CancellationToken cancellationToken)
    {
        ulong number = BinaryPrimitives.ReadUInt64LittleEndian((await FillAsync(sizeof(ulong), cancellationToken)).Span);
        return number <= long.MaxValue ? (long)number : throw Damaged($"no volume has {number} bytes");
    }

    private async Task<ReadOnlyMemory<byte>> FillAsync(int bytes, CancellationToken cancellationToken)
    {
        await FillAsync(_small.AsMemory(0, bytes), cancellationToken);
        return _small.AsMemory(0, bytes);
    }

    private async Task FillAsync(Memory<byte> bytes, CancellationToken cancellationToken)
    {
        int read = await input.ReadAtLeastAsync(bytes, bytes.Length, throwOnEndOfStream: false, cancellationToken);
        _position += read;
        if (read < bytes.Length)
        {
            throw new CliException(
                ErrorCode.FileTruncated, $"the changes end early, after {_position} bytes: whoever sent them was interrupted");
        }
    }

    private CliException Damaged(string why) => new(ErrorCode.FileCorrupt, $"the changes are damaged before byte {_position}: {why}");
}
