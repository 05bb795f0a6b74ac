namespace Cairn.Store.Devices;

/// <summary>
/// The files of one store. This is the only abstraction below the engine: tests replace the real storage with a
/// simulated disk that loses power, fails and returns bad data.
/// </summary>
/// <remarks>
/// Names are relative and use '/' as the separator. A power loss may discard anything not covered by
/// <see cref="IBlockFile.Sync"/> and <see cref="SyncDirectory"/>.
/// </remarks>
internal interface IBlockStorage : IDisposable
{
    /// <summary>
    /// Whether all files are on one device, so that <see cref="IBlockFile.Sync"/> on any file makes the writes to all
    /// files durable, provided that a <see cref="SyncDirectory"/> covers their length and location.
    /// </summary>
    bool HasSharedSync => false;

    /// <summary>
    /// The free space of the underlying file system, which is shared with other processes. Unlimited if there is no
    /// file system.
    /// </summary>
    long FreeBytes => long.MaxValue;

    /// <summary>The space that files can still get, which is also limited by the size of a device.</summary>
    long UnallocatedBytes => FreeBytes;

    /// <summary>The size of the separate device for the WAL and index, or null if they share the data device.</summary>
    long? FastBytes => null;

    /// <summary>
    /// The capacity of a store whose data has a whole device, or null if the capacity is a configured size.
    /// </summary>
    long? DeviceCapacityBytes => null;

    /// <summary>Durably takes over the space that the devices have gained. No file may be in use yet.</summary>
    void Grow() { }

    /// <summary>
    /// Returns the bad copies of the storage's own records, such as a file table. The result is valid only until the
    /// storage is changed.
    /// </summary>
    IReadOnlyList<BadCopy> FindBadCopies() => [];

    bool Exists(string name);

    /// <summary>Opens a file for reading and writing.</summary>
    /// <exception cref="FileNotFoundException">
    /// The file does not exist and <paramref name="create"/> is false.
    /// </exception>
    IBlockFile Open(string name, bool create);

    void Delete(string name);

    /// <summary>Renames a file atomically, replacing <paramref name="to"/>.</summary>
    void Rename(string from, string to);

    /// <summary>Returns the sorted names of the files in a directory, without the directory prefix.</summary>
    IReadOnlyList<string> List(string directory);

    /// <summary>Makes creations, renames and deletions in the directory durable.</summary>
    void SyncDirectory(string directory);
}
