using System.Security.Cryptography;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Tests.Faults;

namespace Cairn.Store.Tests;

/// <summary>A scrub verifies the disk, so cached data must not hide corruption on it.</summary>
public sealed class UncachedReadTests
{
    private const int Length = 64 << 10;
    private const int SomeBit = 8 * 5000;
    private static readonly PgId Pg = new(1, 0);
    private static readonly ObjectId Id = new(1, "", "a");

    [Fact]
    public async Task An_uncached_read_detects_corruption_that_the_cache_hides()
    {
        byte[] data = RandomNumberGenerator.GetBytes(Length);
        (FaultStorage storage, ObjectStore store) = await Write(data);
        Assert.Equal(data, await ReadAsync(store.ReadAsync)); // The data is cached from now on.
        Assert.Equal(data, await ReadAsync(store.ReadUncachedAsync));

        storage.Names["data/000000"].Flip(SomeBit);

        Assert.Equal(data, await ReadAsync(store.ReadAsync));
        await Assert.ThrowsAsync<ObjectCorruptException>(() => ReadAsync(store.ReadUncachedAsync));
        await store.DisposeAsync();
    }

    [Fact]
    public async Task An_uncached_read_does_not_fill_the_cache()
    {
        byte[] data = RandomNumberGenerator.GetBytes(Length);
        (FaultStorage storage, ObjectStore store) = await Write(data);
        Assert.Equal(data, await ReadAsync(store.ReadUncachedAsync));

        storage.Names["data/000000"].Flip(SomeBit);

        await Assert.ThrowsAsync<ObjectCorruptException>(() => ReadAsync(store.ReadAsync));
        await store.DisposeAsync();
    }

    /// <summary>The store's own cache is disabled, so earlier reads are only in the kernel's page cache.</summary>
    [Fact]
    public async Task Page_cache_hits_complete_synchronously_and_corrupt_pages_are_reread_from_disk()
    {
        byte[] data = RandomNumberGenerator.GetBytes(Length);
        (FaultStorage storage, ObjectStore store) = await Write(data, TemporaryStore.Small with { MaxCacheBytes = 0 });
        Assert.Equal(data, await ReadAsync(store.ReadAsync));

        int reads = 0;
        storage.Fault = (call, _) => reads += call == DiskCall.Read ? 1 : 0;
        ValueTask<StoreBuffer?> again = store.ReadAsync(Pg, Id, 0, Length, CancellationToken.None);
        Assert.True(again.IsCompletedSuccessfully);
        Assert.Equal(0, reads);
        Assert.Equal(data, await ReadAsync((_, _, _, _, _) => again));

        storage.IsPageCacheCorrupt = true;
        Assert.Equal(data, await ReadAsync(store.ReadAsync));
        Assert.False(storage.IsPageCacheCorrupt, "the corrupt page was not invalidated");
        await store.DisposeAsync();
    }

    private static async Task<(FaultStorage Storage, ObjectStore Store)> Write(
        byte[] data,
        StoreOptions? options = null
    )
    {
        options ??= TemporaryStore.Small;
        var storage = new FaultStorage();
        ObjectStore.Create(storage, TemporaryStore.Identity, options);
        ObjectStore store = ObjectStore.Open(storage, options);
        await store.SubmitAsync(
            Pg,
            new StoreTransaction().Add(new CreateCollection()).Add(new WriteData(Id, 0, data)),
            CancellationToken.None
        );
        return (storage, store);
    }

    private static async Task<byte[]> ReadAsync(
        Func<PgId, ObjectId, ulong, int, CancellationToken, ValueTask<StoreBuffer?>> read
    )
    {
        using StoreBuffer? buffer = await read(Pg, Id, 0, Length, CancellationToken.None);
        return buffer!.Memory.ToArray();
    }
}
