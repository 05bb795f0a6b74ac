namespace Cairn.Backups.Stores;

/// <summary>
/// The objects of a target, by relative path. Every failure is a <see cref="BackupException"/>. Thread-safe.
/// </summary>
internal interface IBackupStore : IDisposable
{
    /// <summary>A larger object is read as an empty one, which is never valid.</summary>
    const int MaxObjectBytes = 256 << 20;

    /// <returns>Null if the object does not exist.</returns>
    Task<byte[]?> ReadAsync(string path, CancellationToken token);

    /// <summary>Stores an object atomically and durably.</summary>
    /// <param name="content">The caller may reuse it once the write has succeeded.</param>
    Task WriteAsync(string path, ArraySegment<byte> content, CancellationToken token);

    /// <summary>Deletes an object durably, if it exists.</summary>
    Task DeleteAsync(string path, CancellationToken token);

    /// <summary>Lists the names of the objects and subdirectories in a directory, in ordinal order.</summary>
    Task<List<string>> ListAsync(string path, CancellationToken token);
}
