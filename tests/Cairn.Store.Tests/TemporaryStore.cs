namespace Cairn.Store.Tests;

/// <summary>A temporary directory with one store, deleted on dispose.</summary>
internal sealed class TemporaryStore : IDisposable
{
    public static readonly StoreIdentity Identity = new(
        Guid.Parse("11111111-2222-3333-4444-555555555555"),
        Guid.Parse("66666666-7777-8888-9999-aaaaaaaaaaaa"),
        3
    );

    /// <summary>
    /// Small limits, so that segments fill up, files roll over and checkpoints run within a short test.
    /// </summary>
    public static readonly StoreOptions Small = new()
    {
        CapacityBytes = 64 << 20,
        SegmentBytes = 512 << 10,
        WalFileBytes = 512 << 10,
        MaxWalBytes = 4 << 20,
        MaxStagedBytes = 1 << 20,
        MaxCacheBytes = 1 << 20,
        OnodeCacheSize = 8,
    };

    /// <summary>
    /// The stores are in /dev/shm, unless that is as small as in a container. Tests of the disk itself use
    /// <see cref="DiskDirectory"/>.
    /// </summary>
    private static readonly string Parent =
        System.IO.Directory.Exists("/dev/shm") && new DriveInfo("/dev/shm").AvailableFreeSpace > 2L << 30
            ? "/dev/shm"
            : Path.GetTempPath();

    public string Directory { get; }

    /// <param name="directory">The directory to use, or null to create one.</param>
    public TemporaryStore(StoreOptions? options = null, string? directory = null)
    {
        Directory = directory
            ?? System.IO.Directory.CreateDirectory(Path.Combine(Parent, $"cairn-store-{Guid.NewGuid():n}")).FullName;
        ObjectStore.Create(Directory, Identity, options ?? Small);
    }

    public Task<ObjectStore> OpenAsync(StoreOptions? options = null) =>
        ObjectStore.OpenAsync(Directory, options ?? Small, CancellationToken.None);

    public void Dispose() => System.IO.Directory.Delete(Directory, recursive: true);
}
