using Cairn.Client;
using Cairn.Linux;
using Cairn.Maps.Volumes;

namespace Cairn.Volumes;

/// <summary>Creates volumes in the LUKS format, which <see cref="VolumeAttachOptions.Passphrase"/> unlocks.</summary>
public static class VolumeEncryption
{
    /// <summary>The number of bytes at the start of an encrypted volume that its LUKS header occupies.</summary>
    public const int HeaderBytes = LuksDevice.HeaderBytes;

    /// <summary>The two copies of the LUKS2 metadata, and the first keyslot. The other keyslots are unused.</summary>
    private const int UsedHeaderBytes = 288 << 10;

    private const int MaxPassphraseBytes = 8192;

    /// <summary>
    /// Makes an empty volume an encrypted one, by writing a LUKS2 header. This runs cryptsetup, but needs no
    /// privileges. A volume that already has a header is never changed, whatever its passphrase is.
    /// </summary>
    /// <param name="passphrase">1 to 8,192 bytes. It does not leave this host.</param>
    /// <returns>False if the volume already has a LUKS header.</returns>
    /// <exception cref="VolumeException">
    /// The volume contains other data, is too small, or is locked by another process.
    /// </exception>
    /// <exception cref="IOException">cryptsetup failed.</exception>
    public static async Task<bool> FormatLuksAsync(
        this Volume volume,
        ReadOnlyMemory<byte> passphrase,
        CancellationToken cancellationToken = default
    )
    {
        VolumeInfo info = volume.Info;
        ValidatePassphrase(passphrase);

        bool hasHeader = await HasLuksHeaderAsync(volume, cancellationToken).NoContext();
        if (hasHeader)
        {
            return false;
        }

        RequireRoomForHeader(volume, info);
        byte[] header = await CreateLuksHeaderAsync(passphrase, cancellationToken).NoContext();

        // The lock keeps others from writing between the check below and the write. It is never taken from an owner.
        await volume.AcquireLockAsync(LockIntent.IfFree).WaitAsync(cancellationToken).NoContext();

        // A header may be missing because it is damaged, so only a volume without any data is formatted.
        IAsyncEnumerable<VolumeExtent> extents = volume.MapAsync(0, volume.Size, cancellationToken);
        bool hasData = await extents.AnyAsync(static e => e.IsData, cancellationToken).NoContext();
        if (hasData)
        {
            // Another process may have written a header before this one acquired the lock.
            hasHeader = await HasLuksHeaderAsync(volume, cancellationToken).NoContext();
            if (hasHeader)
            {
                return false;
            }

            throw CreateNotEmptyError(info);
        }

        // A write within one object is atomic, so the volume is either still empty or complete.
        await volume.WriteAsync(0, header, cancellationToken).NoContext();
        return true;
    }

    private static void RequireRoomForHeader(Volume volume, VolumeInfo info)
    {
        // The header must leave room for data, and its used part must fit in one object, to be written atomically.
        if (volume.Size <= HeaderBytes || info.ObjectSize < UsedHeaderBytes)
        {
            throw new VolumeException(
                ErrorCode.InvalidArgument,
                $"cannot encrypt volume {info}: it must exceed 16 MiB, and have objects of at least 512 KiB"
            );
        }
    }

    private static VolumeException CreateNotEmptyError(VolumeInfo info) =>
        new(
            ErrorCode.NotEmpty,
            $"volume {info} contains data but no LUKS header, and was not changed. "
                + "To encrypt plain data, copy it to a new volume; "
                + "if the header is damaged, restore a snapshot, "
                + "or attach the volume without a key and run 'cryptsetup repair'"
        );

    internal static void ValidatePassphrase(ReadOnlyMemory<byte> passphrase)
    {
        if (passphrase.Length is 0 or > MaxPassphraseBytes)
        {
            throw new VolumeException(
                ErrorCode.InvalidArgument,
                "the key of an encrypted volume must have 1 to 8,192 bytes"
            );
        }
    }

    /// <summary>
    /// Creates a LUKS encryption header by formatting a temporary file with cryptsetup. Returns only the part that is
    /// in use: the metadata and the first keyslot.
    /// </summary>
    private static async Task<byte[]> CreateLuksHeaderAsync(
        ReadOnlyMemory<byte> passphrase,
        CancellationToken cancellationToken
    )
    {
        await using FileStream file = new(
            Path.GetTempFileName(),
            FileMode.Open,
            FileAccess.ReadWrite,
            FileShare.ReadWrite,
            bufferSize: 0,
            FileOptions.DeleteOnClose
        );

        // The file stands in for a device, so it needs room for data after the header.
        file.SetLength(2 * HeaderBytes);

        // The options set the encryption block size, limit unlocking to 64 MiB and about 500 ms, and skip the locking
        // of this private file. The default of up to 1 GiB may be more memory than a node's pods can spare.
        string[] options = ["--sector-size=4096", "--pbkdf-memory=65536", "--iter-time=500", "--disable-locks"];
        await new LuksDevice(file.Name).FormatAsync(passphrase, options, cancellationToken).NoContext();

        byte[] header = new byte[UsedHeaderBytes];
        await file.ReadExactlyAsync(header, cancellationToken).NoContext();
        return header;
    }

    private static async Task<bool> HasLuksHeaderAsync(Volume volume, CancellationToken cancellationToken)
    {
        byte[] start = new byte[LuksDevice.Magic.Length];
        await volume.ReadAsync(0, start, cancellationToken).NoContext();
        return LuksDevice.Magic.SequenceEqual(start);
    }
}
