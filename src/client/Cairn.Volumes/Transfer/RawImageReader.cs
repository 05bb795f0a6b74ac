using System.Runtime.CompilerServices;
using Cairn.Volumes.Copying;

namespace Cairn.Volumes.Transfer;

/// <summary>Reads a raw image from an untrusted stream.</summary>
/// <param name="head">The first bytes of the image, which have already been read from the stream.</param>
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
        // The length of a pipe is unknown. So is that of a device, which reports 0.
        long? length = input is { CanSeek: true, Length: > 0 } ? input.Length - input.Position : null;

        byte[] buffer = new byte[ForeignFormats.HeadBytes];
        int headLength = await TransferInput.FillAsync(input, buffer, cancellationToken).NoContext();
        ReadOnlyMemory<byte> head = buffer.AsMemory(0, headLength);
        if (head.IsEmpty)
        {
            throw new VolumeException(ErrorCode.FileTruncated, "the input is empty");
        }

        if (!options.SkipFormatCheck)
        {
            await RejectForeignFormatAsync(input, head, length, cancellationToken).NoContext();
        }

        // Unless a size was specified, the volume is as large as the input.
        long? size = options.Size ?? length;
        if (size is null)
        {
            throw new VolumeException(ErrorCode.Usage, "--size is required when the image is read from a pipe");
        }

        if (length is not null && length > size)
        {
            throw new VolumeException(
                ErrorCode.InvalidArgument,
                $"the input ({length} bytes) does not fit in a volume of {size} bytes"
            );
        }

        // An input of unknown length must fill the whole volume, or a truncation could not be detected.
        return new RawImageReader(input, head, minLength: length ?? size.Value, size.Value);
    }

    /// <summary>Reads the image in chunks, each of which has a buffer of its own.</summary>
    public async IAsyncEnumerable<DiffRecord> ReadRecordsAsync(
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        long offset = 0;
        bool hasEnded = false;
        while (!hasEnded)
        {
            byte[] data = AllocateChunk(offset);

            // The head is the start of the image, which has already been read from the stream to check the format.
            int read = CopyHeadIfFirstChunk(offset, data);
            read += await TransferInput.FillAsync(input, data.AsMemory(read), cancellationToken).NoContext();
            RequireWithinVolume(offset + read);

            if (read > 0)
            {
                yield return new DiffRecord(offset, read, data.AsMemory(0, read));
            }

            offset += read;

            // FillAsync leaves part of the buffer unfilled only at the end of the stream.
            hasEnded = read < data.Length;
        }

        RequireNotTruncated(offset);
    }

    /// <summary>Allocates the buffer for the chunk at an offset.</summary>
    private byte[] AllocateChunk(long offset)
    {
        // One byte more than fits in the volume is requested, to detect an input that is too long.
        long requested = size - offset + 1;
        return new byte[Math.Clamp(requested, ForeignFormats.HeadBytes, ExtentBatch.MaxExtentBytes)];
    }

    /// <summary>Starts the first chunk with the bytes that have already been read to check the format.</summary>
    /// <returns>The number of bytes copied.</returns>
    private int CopyHeadIfFirstChunk(long offset, byte[] chunk)
    {
        if (offset != 0)
        {
            return 0;
        }

        head.CopyTo(chunk);
        return head.Length;
    }

    private void RequireWithinVolume(long bytesRead)
    {
        if (bytesRead > size)
        {
            throw new VolumeException(ErrorCode.InvalidArgument, $"the input is longer than the volume ({size} bytes)");
        }
    }

    private void RequireNotTruncated(long bytesRead)
    {
        if (bytesRead < minLength)
        {
            throw new VolumeException(
                ErrorCode.FileTruncated,
                $"the input ended after {bytesRead} of {minLength} bytes; "
                    + "the export or transfer was probably interrupted"
            );
        }
    }

    /// <summary>Throws if the start or the end of the input shows that it is not a raw image.</summary>
    private static async Task RejectForeignFormatAsync(
        Stream input,
        ReadOnlyMemory<byte> head,
        long? length,
        CancellationToken cancellationToken
    )
    {
        string? format = ForeignFormats.Describe(head.Span);
        if (format is null)
        {
            byte[] lastSector = await PeekLastSectorAsync(input, length, cancellationToken).NoContext();
            format = ForeignFormats.DescribeFooter(lastSector);
        }

        if (format is not null)
        {
            throw new VolumeException(
                ErrorCode.WrongFileType,
                $"the input appears to be {format}. If it really is a raw image, use --raw"
            );
        }
    }

    /// <summary>
    /// Reads the last sector without changing the position. It returns zeros if that is not possible.
    /// </summary>
    private static async Task<byte[]> PeekLastSectorAsync(
        Stream input,
        long? length,
        CancellationToken cancellationToken
    )
    {
        byte[] sector = new byte[ForeignFormats.HeadBytes];
        if (length is not null && length >= sector.Length)
        {
            long position = input.Position;
            input.Seek(-sector.Length, SeekOrigin.End);
            await TransferInput.FillAsync(input, sector, cancellationToken).NoContext();
            input.Position = position;
        }

        return sector;
    }
}
