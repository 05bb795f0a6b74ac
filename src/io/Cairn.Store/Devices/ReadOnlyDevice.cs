using Microsoft.Win32.SafeHandles;

namespace Cairn.Store.Devices;

/// <summary>
/// A device opened read-only for inspection. It takes no lock, so it does not block other processes, and its contents
/// may change while it is open.
/// </summary>
internal sealed class ReadOnlyDevice : IBlockFile
{
    private readonly PosixBlockFile _file;

    public ReadOnlyDevice(string path)
    {
        SafeFileHandle? handle = Posix.TryOpen(path, Posix.ReadOnly | Posix.Direct, out int error);
        handle ??= Posix.TryOpen(path, Posix.ReadOnly, out error);
        if (handle is null)
        {
            throw Posix.CreateException("open", path, error);
        }

        _file = new PosixBlockFile(path, handle);
    }

    public string Name => _file.Name;

    public long Length => Posix.GetLength(_file.Handle, Name);

    public void Allocate(long offset, long length)
    {
        // Nothing will be written.
    }

    public void Read(long offset, Span<byte> buffer) => _file.Read(offset, buffer);

    public void Write(long offset, ReadOnlySpan<byte> data) => throw new IOException($"{Name} is open read-only");

    public void Sync()
    {
        // Nothing was written.
    }

    public void Dispose() => _file.Dispose();
}
