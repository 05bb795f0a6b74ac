using Cairn.Objects;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Store.Devices;

/// <summary>
/// A block device, or a regular file used as one, opened exclusively for direct I/O. Blocks of
/// <see cref="IBlockFile.BlockSize"/> work on any device whose logical block size is not larger. A file may be sparse,
/// in which case it consumes space as it is allocated.
/// </summary>
internal sealed class RawDevice : IBlockFile
{
    private readonly SafeFileHandle _handle;
    private readonly PosixBlockFile _file;
    private readonly bool _isPlainFile;

    /// <summary>
    /// Opens a block device or a regular file for exclusive use. Only a block device has a logical block size.
    /// </summary>
    /// <exception cref="StoreInUseException">Another process has the device open, or it is mounted.</exception>
    /// <exception cref="StoreFormatException">The device's blocks are larger than the store's.</exception>
    public RawDevice(string path)
    {
        _handle = OpenHandle(path);
        _file = new PosixBlockFile(path, _handle);
        try
        {
            // A block device that is opened exclusively needs no lock. Taking one would also conflict with udev, which
            // locks a device when it probes it.
            int? logicalBlockSize = Posix.GetLogicalBlockSize(_handle);
            if (logicalBlockSize is not null)
            {
                ValidateBlockSize(path, logicalBlockSize.Value);
            }
            else
            {
                LockPlainFile(_handle, path);
                _isPlainFile = true;
            }

            Length = Posix.GetLength(_handle, path);
        }
        catch
        {
            Dispose();
            throw;
        }
    }

    public string Name => _file.Name;

    public long Length { get; }

    public bool HasFirstWritePenalty => _isPlainFile;

    public long MaxSpace =>
        _isPlainFile ? Posix.GetAllocatedBytes(_handle, Name) + new DriveInfo(Name).AvailableFreeSpace : long.MaxValue;

    public void Allocate(long offset, long length)
    {
        ThrowIfBeyondEnd(offset + length);
        if (_isPlainFile)
        {
            _file.Allocate(offset, length);
        }
    }

    public void Read(long offset, Span<byte> buffer) => _file.Read(offset, buffer);

    public void ReadBuffered(long offset, Span<byte> buffer) => _file.ReadBuffered(offset, buffer);

    public int ReadIfCached(long offset, Span<byte> buffer) => _file.ReadIfCached(offset, buffer);

    public void InvalidateCache(long offset, int length) => _file.InvalidateCache(offset, length);

    public bool TryGetPhysicalRanges(long offset, int length, List<FileRange> ranges) =>
        _file.TryGetPhysicalRanges(offset, length, ranges);

    public FileLocation? FindPhysicalLocation(long offset, int length, bool forWrite) =>
        offset + length <= Length ? new(_file, offset) : null;

    public void Write(long offset, ReadOnlySpan<byte> data)
    {
        ThrowIfBeyondEnd(offset + data.Length);
        _file.Write(offset, data);
    }

    public void Write(long offset, ReadOnlySpan<IoBuffer> pieces)
    {
        ThrowIfBeyondEnd(offset + IoBuffer.GetTotalLength(pieces));
        _file.Write(offset, pieces);
    }

    public void Write(long offset, ReadOnlySpan<IoBuffer> pieces, WriteGroup group)
    {
        ThrowIfBeyondEnd(offset + IoBuffer.GetTotalLength(pieces));
        _file.Write(offset, pieces, group);
    }

    public void Sync() => _file.Sync();

    public void Dispose()
    {
        Posix.Unlock(_handle);
        _file.Dispose();
    }

    private void ThrowIfBeyondEnd(long end)
    {
        if (end > Length)
        {
            throw new DiskFullException($"cannot write past the end of {Name} ({Length} bytes)");
        }
    }

    private static void LockPlainFile(SafeFileHandle handle, string path)
    {
        if (!Posix.TryLock(handle, path))
        {
            throw new StoreInUseException($"{path} is locked by another process");
        }
    }

    private static void ValidateBlockSize(string path, int logicalBlock)
    {
        if (logicalBlock > IBlockFile.BlockSize || IBlockFile.BlockSize % logicalBlock != 0)
        {
            throw new StoreFormatException(
                ErrorCode.InvalidArgument,
                $"{path} has a logical block size of {logicalBlock} bytes, "
                    + $"which is incompatible with the store's block size of {IBlockFile.BlockSize}"
            );
        }
    }

    /// <summary>Opens a path for direct I/O if possible. A block device is opened exclusively.</summary>
    private static SafeFileHandle OpenHandle(string path)
    {
        int flags = Posix.ReadWrite | Posix.Exclusive;
        SafeFileHandle? handle = Posix.TryOpen(path, flags | Posix.Direct, out int error);
        if (handle is null && error == Posix.InvalidArgument)
        {
            // The path is a regular file on a file system that does not support direct I/O.
            handle = Posix.TryOpen(path, flags, out error);
        }

        if (handle is not null)
        {
            return handle;
        }

        if (error == Posix.Busy)
        {
            throw new StoreInUseException($"{path} is mounted or in use by another process");
        }

        throw Posix.CreateException("open", path, error);
    }
}
