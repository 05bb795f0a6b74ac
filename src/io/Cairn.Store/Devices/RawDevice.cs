using Cairn.Objects;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Store.Devices;

/// <summary>
/// A block device, or a plain file that stands for one: direct I/O, and nobody else's as long as it is open. Blocks of
/// <see cref="IBlockFile.BlockSize"/> serve every device whose logical block is no larger. A file may be sparse: it takes space as that is
/// allocated.
/// </summary>
internal sealed class RawDevice : IBlockFile
{
    private readonly SafeFileHandle _handle;
    private readonly DirectoryFile _file;
    private readonly bool _isPlainFile;

    /// <exception cref="StoreInUseException">Another process has the device open, or it is mounted.</exception>
    /// <exception cref="StoreFormatException">The device's blocks are larger than the store's.</exception>
    public RawDevice(string path)
    {
        _handle = OpenHandle(path);
        _file = new DirectoryFile(path, _handle);
        try
        {
            // A block device that is opened exclusively needs no lock. Taking one would also conflict with udev, which locks a device when
            // it probes it.
            if (Posix.LogicalBlockSize(_handle) is { } block)
            {
                RequireBlocks(path, block);
            }
            else if (!Posix.TryLock(_handle, path))
            {
                throw new StoreInUseException($"{path} is in use by another process, which holds its lock");
            }
            else
            {
                _isPlainFile = true;
            }

            Length = Posix.Length(_handle, path);
        }
        catch
        {
            _handle.Dispose();
            throw;
        }
    }

    public string Name => _file.Name;

    public long Length { get; }

    public bool NotesFirstWrites => _isPlainFile;

    public long SpaceMax => _isPlainFile ? Posix.AllocatedBytes(_handle, Name) + new DriveInfo(Name).AvailableFreeSpace : long.MaxValue;

    public void Allocate(long offset, long length)
    {
        RequireWithin(offset + length);
        if (_isPlainFile)
        {
            _file.Allocate(offset, length);
        }
    }

    public void Read(long offset, Span<byte> buffer) => _file.Read(offset, buffer);

    public void ReadCached(long offset, Span<byte> buffer) => _file.ReadCached(offset, buffer);

    public int ReadIfCached(long offset, Span<byte> buffer) => _file.ReadIfCached(offset, buffer);

    public void ForgetCached(long offset, int length) => _file.ForgetCached(offset, length);

    public bool TryLocate(long offset, int length, List<FileRange> ranges) => _file.TryLocate(offset, length, ranges);

    public FilePlace? Find(long offset, int length, bool isToWrite) => offset + length <= Length ? new(_file, offset) : null;

    public void Write(long offset, ReadOnlySpan<byte> data)
    {
        RequireWithin(offset + data.Length);
        _file.Write(offset, data);
    }

    public void Write(long offset, ReadOnlySpan<BlockPiece> pieces)
    {
        RequireWithin(offset + BlockPiece.LengthOf(pieces));
        _file.Write(offset, pieces);
    }

    public void Write(long offset, ReadOnlySpan<BlockPiece> pieces, WriteGroup group)
    {
        RequireWithin(offset + BlockPiece.LengthOf(pieces));
        _file.Write(offset, pieces, group);
    }

    public void Sync() => _file.Sync();

    public void Dispose() => _file.Dispose();

    private void RequireWithin(long end)
    {
        if (end > Length)
        {
            throw new DiskFullException($"{Name} has {Length} bytes");
        }
    }

    private static void RequireBlocks(string path, int logicalBlock)
    {
        if (logicalBlock > IBlockFile.BlockSize || IBlockFile.BlockSize % logicalBlock != 0)
        {
            throw new StoreFormatException(
                ErrorCode.InvalidArgument, $"{path} has logical blocks of {logicalBlock} bytes; the store writes {IBlockFile.BlockSize}");
        }
    }

    private static SafeFileHandle OpenHandle(string path)
    {
        int flags = Posix.ReadWrite | Posix.Exclusive;
        SafeFileHandle? handle = Posix.TryOpen(path, flags | Posix.Direct, out int error);
        if (handle is null && error == Posix.InvalidArgument)
        {
            handle = Posix.TryOpen(path, flags, out error); // A plain file on a file system without direct I/O.
        }

        return handle ?? throw (error == Posix.Busy
            ? new StoreInUseException($"{path} is mounted, or another program has it")
            : Posix.Failure("open", path, error));
    }
}
