namespace Cairn.Monitor.Hosting;

/// <summary>
/// Prevents a second process from using the data directory. Two Raft logs in one directory would corrupt each other.
/// </summary>
internal sealed class DataDirectoryLock : IDisposable
{
    public const string Name = "lock";

    private readonly FileStream _file;

    private DataDirectoryLock(FileStream file) => _file = file;

    /// <exception cref="DataDirectoryInUseException">Another process holds the lock.</exception>
    public static DataDirectoryLock Acquire(string directory)
    {
        try
        {
            string path = Path.Combine(directory, Name);
            FileStream file = new(path, FileMode.OpenOrCreate, FileAccess.ReadWrite, FileShare.None);
            return new DataDirectoryLock(file);
        }
        catch (IOException e)
        {
            throw new DataDirectoryInUseException(
                $"{directory} is in use by another process; if its monitor is running, stop that first ({e.Message})"
            );
        }
    }

    public void Dispose() => _file.Dispose();
}
