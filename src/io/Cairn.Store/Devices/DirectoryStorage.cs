using Microsoft.Win32.SafeHandles;

namespace Cairn.Store.Devices;

/// <summary>
/// Stores files in a directory, using direct I/O and <c>fdatasync</c>. Falls back to buffered I/O if the file system
/// does not support <c>O_DIRECT</c> (tmpfs).
/// </summary>
internal sealed class DirectoryStorage : IBlockStorage
{
    private const string LockName = "lock";
    private readonly string _root;
    private readonly SafeFileHandle _lock;

    /// <summary>Whether to use direct I/O. It is cleared when the file system first rejects it.</summary>
    private volatile bool _usesDirectIo = true;

    /// <summary>Opens the directory and acquires its lock.</summary>
    /// <exception cref="StoreInUseException">Another process has the store open.</exception>
    public DirectoryStorage(string root)
    {
        _root = root;
        string path = Path.Combine(root, LockName);
        _lock = Posix.TryOpen(path, Posix.ReadWrite | Posix.Create, out int error)
            ?? throw Posix.CreateException("open", path, error);
        if (!Posix.TryLock(_lock, path))
        {
            _lock.Dispose();
            throw new StoreInUseException($"{root} is in use by another process, which holds the lock on {path}");
        }
    }

    public long FreeBytes => new DriveInfo(_root).AvailableFreeSpace;

    public bool Exists(string name) => File.Exists(GetPath(name));

    public IBlockFile Open(string name, bool create)
    {
        string path = GetPath(name);
        if (create)
        {
            Directory.CreateDirectory(Path.GetDirectoryName(path)!);
        }

        int flags = Posix.ReadWrite | (create ? Posix.Create : 0);
        SafeFileHandle? handle = TryOpenDirectOrBuffered(path, flags, out int error);
        if (handle is not null)
        {
            return new PosixBlockFile(path, handle);
        }

        if (!File.Exists(path) && !create)
        {
            throw new FileNotFoundException($"{path} is missing", path);
        }

        throw Posix.CreateException("open", path, error);
    }

    public void Delete(string name) => File.Delete(GetPath(name));

    public void Rename(string from, string to) => File.Move(GetPath(from), GetPath(to), overwrite: true);

    public IReadOnlyList<string> List(string directory)
    {
        string path = GetPath(directory);
        if (!Directory.Exists(path))
        {
            return [];
        }

        IEnumerable<string> names = Directory.EnumerateFiles(path).Select(file => Path.GetFileName(file));
        return [.. names.Order(StringComparer.Ordinal)];
    }

    public void SyncDirectory(string directory) => Posix.SyncDirectory(GetPath(directory));

    public void Dispose()
    {
        Posix.Unlock(_lock);
        _lock.Dispose();
    }

    /// <summary>
    /// Opens a file for direct I/O. Once the file system has rejected that, this and all later files use buffered I/O.
    /// </summary>
    /// <returns>Null if the file cannot be opened, in which case <paramref name="error"/> is the errno.</returns>
    private SafeFileHandle? TryOpenDirectOrBuffered(string path, int flags, out int error)
    {
        SafeFileHandle? handle = null;
        error = 0;
        if (_usesDirectIo)
        {
            handle = Posix.TryOpen(path, flags | Posix.Direct, out error);
            if (handle is null && error == Posix.InvalidArgument)
            {
                _usesDirectIo = false;
            }
        }

        if (!_usesDirectIo)
        {
            handle = Posix.TryOpen(path, flags, out error);
        }

        return handle;
    }

    private string GetPath(string name) => name.Length == 0 ? _root : Path.Combine(_root, name);
}
