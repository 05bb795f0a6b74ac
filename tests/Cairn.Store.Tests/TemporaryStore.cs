namespace Cairn.Store.Tests;

/// <summary>A directory for one store, gone afterwards.</summary>
internal sealed class TemporaryStore : IDisposable
{
    public static readonly StoreIdentity Identity = new(
        Guid.Parse("11111111-2222-3333-4444-555555555555"), Guid.Parse("66666666-7777-8888-9999-aaaaaaaaaaaa"), 3);

    /// <summary>Small everything, so that segments fill, files roll and checkpoints happen within a short test.</summary>
    public static readonly StoreOptions Small = new()
    {
        CapacityBytes = 64 << 20,
        SegmentBytes = 512 << 10,
        WalFileBytes = 512 << 10,
        WalBytesMax = 4 << 20,
        StagedBytesMax = 1 << 20,
        CacheBytesMax = 1 << 20,
        OnodesCached = 8,
    };

    /// <summary>Memory, unless it is as small as in a container. Tests of the disk itself use <see cref="DiskFolder"/>.</summary>
    private static readonly string Parent =
        System.IO.Directory.Exists("/dev/shm") && new DriveInfo("/dev/shm").AvailableFreeSpace > 2L << 30 ? "/dev/shm" : Path.GetTempPath();

    public string Directory { get; }

    /// <param name="directory">Given.</param>
    public TemporaryStore(StoreOptions? options = null, string? directory = null)
    {
        Directory = directory ?? System.IO.Directory.CreateDirectory(Path.Combine(Parent, $"cairn-store-{Guid.NewGuid():n}")).FullName;
        ObjectStore.Create(Directory, Identity, options ?? Small);
    }

    public Task<ObjectStore> OpenAsync(StoreOptions? options = null) =>
        ObjectStore.OpenAsync(Directory, options ?? Small, CancellationToken.None);

    public void Dispose() => System.IO.Directory.Delete(Directory, recursive: true);
}
