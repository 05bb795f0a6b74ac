using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Tests.Faults;

namespace Cairn.Store.Tests;

public sealed class ObjectSortKeyTests
{
    // The sort order of a collection ignores the pool.
    [Fact]
    public async Task A_collection_rejects_an_object_from_another_pool()
    {
        var storage = new FaultStorage();
        ObjectStore.Create(storage, TemporaryStore.Identity, TemporaryStore.Small);
        ObjectStore store = ObjectStore.Open(storage, TemporaryStore.Small);
        var pg = new PgId(1, 0);
        await store.SubmitAsync(pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        await Assert.ThrowsAsync<InvariantException>(async () =>
            await store.SubmitAsync(
                pg, new StoreTransaction().Add(new WriteData(new ObjectId(2, "", "a"), 0, new byte[1])), CancellationToken.None));
        await store.DisposeAsync();
    }
}
