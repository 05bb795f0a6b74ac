using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Tests.Faults;

namespace Cairn.Store.Tests;

/// <summary>
/// Large reads would evict many small ones from the store's cache, so hot large objects are kept in the kernel's page
/// cache.
/// </summary>
public sealed class LargeReadTests
{
    private const int Length = 1 << 20;
    private const int ReadsMax = 1000;
    private static readonly PgId Pg = new(1, 0);
    private static readonly ObjectId Id = new(1, "", "a");
    private static readonly StoreOptions Options = TemporaryStore.Small with { MaxCacheBytes = 4 << 20 };

    [Fact]
    public async Task A_scan_does_not_fill_the_page_cache()
    {
        const int ReadBytes = 512 << 10;
        const int ObjectBytes = 32 * ReadBytes;
        using var storage = new FaultStorage();
        ObjectStore.Create(storage, TemporaryStore.Identity, Options);
        await using ObjectStore store = ObjectStore.Open(storage, Options);
        var create = new StoreTransaction()
            .Add(new CreateCollection())
            .Add(new WriteData(Id, 0, new byte[ObjectBytes]));
        await store.SubmitAsync(Pg, create, CancellationToken.None);

        for (ulong offset = 0; offset < ObjectBytes; offset += ReadBytes)
        {
            using StoreBuffer? read = await store.ReadAsync(Pg, Id, offset, ReadBytes, CancellationToken.None);
        }

        // A second scan shows whether the first has left anything in the page cache.
        int diskReads = 0;
        storage.Fault = (call, _) => diskReads += call == DiskCall.Read ? 1 : 0;
        for (ulong offset = 0; offset < ObjectBytes; offset += ReadBytes)
        {
            using StoreBuffer? read = await store.ReadAsync(Pg, Id, offset, ReadBytes, CancellationToken.None);
        }

        Assert.True(diskReads >= ObjectBytes / ReadBytes, $"only {diskReads} reads went to the disk");
    }

    [Fact]
    public async Task A_frequently_read_large_object_is_served_from_memory_with_its_latest_content()
    {
        using var storage = new FaultStorage();
        ObjectStore.Create(storage, TemporaryStore.Identity, Options);
        ObjectStore store = ObjectStore.Open(storage, Options);
        byte[] content = new byte[Length];
        var random = new Random(1);
        random.NextBytes(content);
        await store.SubmitAsync(
            Pg,
            new StoreTransaction().Add(new CreateCollection()).Add(new WriteData(Id, 0, content)),
            CancellationToken.None
        );
        int reads = 0;
        storage.Fault = (call, name) =>
        {
            if (call == DiskCall.Read && name.StartsWith("data/", StringComparison.Ordinal))
            {
                Interlocked.Increment(ref reads);
            }
        };

        await ReadUntilCachedAsync();
        Assert.True(reads > 0, "the object was never read from disk");

        // Make part of the cached data stale.
        random.NextBytes(content.AsSpan(300_000, 200_000));
        await store.SubmitAsync(
            Pg,
            new StoreTransaction().Add(new WriteData(Id, 300_000, content.AsMemory(300_000, 200_000))),
            CancellationToken.None
        );
        await ReadUntilCachedAsync();

        storage.IsPageCacheCorrupt = true;
        await ReadAsync();
        await store.DisposeAsync();

        async Task ReadUntilCachedAsync()
        {
            for (int before = -1, count = 0; before != reads; count++)
            {
                Assert.True(count < ReadsMax, "the object is never cached");
                before = reads;
                await ReadAsync();
            }
        }

        async Task ReadAsync()
        {
            using StoreBuffer? read = await store.ReadAsync(Pg, Id, 0, Length, CancellationToken.None);
            Assert.True(read!.Memory.Span.SequenceEqual(content));
        }
    }
}
