using Microsoft.Win32.SafeHandles;

namespace Cairn.Store.Devices;

/// <summary>
/// A device that is opened only for inspection. It takes no lock, so it blocks nobody, and its content may change meanwhile.
/// </summary>
internal sealed class ReadOnlyDevice : IBlockFile
{
    private const int ReadOnly = 0;

    private readonly DirectoryFile _file;

    public ReadOnlyDevice(string path)
    {
        SafeFileHandle handle = Posix.TryOpen(path, ReadOnly | Posix.Direct, out _) ?? Posix.TryOpen(path, ReadOnly, out int error)
            ?? throw Posix.Failure("open", path, error);
        _file = new DirectoryFile(path, handle);
    }

    public string Name => _file.Name;

    public long Length => Posix.Length(_file.Handle, Name);

    public void Allocate(long offset, long length)
    {
        // Nothing will be written.
    }

    public void Read(long offset, Span<byte> buffer) => _file.Read(offset, buffer);

    public void Write(long offset, ReadOnlySpan<byte> data) => throw new IOException($"{Name} is only looked at");

    public void Sync()
    {
        // Nothing was written.
    }

    public void Dispose() => _file.Dispose();
}
