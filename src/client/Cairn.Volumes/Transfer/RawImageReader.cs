using System.Runtime.CompilerServices;

namespace Cairn.Volumes.Transfer;

/// <summary>Reads a raw image from an untrusted stream.</summary>
/// <param name="minLength">The length below which the input is truncated.</param>
internal sealed class RawImageReader(Stream input, ReadOnlyMemory<byte> head, long minLength, long size)
{
    /// <summary>The size of the volume.</summary>
    public long Size => size;

    /// <summary>Checks everything that can be checked before a volume is created.</summary>
    public static async Task<RawImageReader> OpenAsync(
        Stream input,
        VolumeImportOptions options,
        CancellationToken cancellationToken
    )
    {
        // A device reports 0.
        long? length = input is { CanSeek: true, Length: > 0 } ? input.Length - input.Position : null;
        Memory<byte> head = new byte[ForeignFormats.HeadBytes];
        head = head[..await TransferChunks.FillAsync(input, head, cancellationToken).NoContext()];
        if (head.IsEmpty)
        {
            throw new VolumeException(ErrorCode.FileTruncated, "the input is empty");
        }

        if (
            !options.SkipFormatCheck
            && (
                ForeignFormats.Describe(head.Span)
                ?? ForeignFormats.DescribeFooter(
                    await PeekLastSectorAsync(input, length, cancellationToken).NoContext()
                )
            )
                is { } format
        )
        {
            throw new VolumeException(
                ErrorCode.WrongFileType,
                $"the input appears to be {format}. If it really is a raw image, use --raw"
            );
        }

        long size = options.Size
            ?? length
            ?? throw new VolumeException(ErrorCode.Usage, "--size is required when the image is read from a pipe");
        return length > size
            ? throw new VolumeException(
                ErrorCode.InvalidArgument,
                $"the input ({length} bytes) does not fit in a volume of {size} bytes"
            )
            : new RawImageReader(input, head, length ?? size, size);
    }

    /// <summary>
    /// Reads the image in chunks, omitting each chunk's leading and trailing zeros, which a new volume does not need.
    /// </summary>
    public async IAsyncEnumerable<DiffRecord> ReadRecordsAsync(
        IProgress<long>? progress,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        long offset = 0;
        for (bool isLast = false; !isLast; )
        {
            // Read one byte more than fits in the volume, to detect an input that is too long.
            byte[] data = new byte[Math.Clamp(size - offset + 1, ForeignFormats.HeadBytes, TransferChunks.MaxBytes)];
            ReadOnlyMemory<byte> start = offset == 0 ? head : default;
            start.CopyTo(data);
            int read =
                start.Length
                + await TransferChunks.FillAsync(input, data.AsMemory(start.Length), cancellationToken).NoContext();
            if (offset + read > size)
            {
                throw new VolumeException(
                    ErrorCode.InvalidArgument,
                    $"the input is longer than the volume ({size} bytes)"
                );
            }

            if (data.AsSpan().IndexOfAnyExcept((byte)0) is >= 0 and var first)
            {
                int from = first & -VolumePool.BlockBytes;
                int to = Math.Min(
                    read,
                    (data.AsSpan().LastIndexOfAnyExcept((byte)0) & -VolumePool.BlockBytes) + VolumePool.BlockBytes
                );
                yield return new DiffRecord(offset + from, to - from, data.AsMemory(from..to));
            }

            progress?.Report(read);
            (offset, isLast) = (offset + read, read < data.Length);
        }

        if (offset < minLength)
        {
            throw new VolumeException(
                ErrorCode.FileTruncated,
                $"the input ended after {offset} of {minLength} bytes; the export or transfer was probably interrupted"
            );
        }
    }

    private static async Task<byte[]> PeekLastSectorAsync(
        Stream input,
        long? length,
        CancellationToken cancellationToken
    )
    {
        byte[] sector = new byte[ForeignFormats.HeadBytes];
        if (length >= sector.Length)
        {
            long position = input.Position;
            input.Seek(-sector.Length, SeekOrigin.End);
            await TransferChunks.FillAsync(input, sector, cancellationToken).NoContext();
            input.Position = position;
        }

        return sector;
    }
}
