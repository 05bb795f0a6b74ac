using Cairn.Maps;
using Cairn.Objects.Transactions;
using Cairn.Simulation.Stores;

namespace Cairn.Simulation.Tests.Stores;

public sealed class LostWriteTests
{
    [Fact]
    public void A_lost_write_does_not_return_after_a_flush_and_a_crash()
    {
        var store = new ModelStore();
        var pg = new PgId(1, 0);
        var empty = store.Content;
        ulong ticket = store.Submit(pg, new StoreTransaction().Add(new CreateCollection()));

        store.LoseWritesSince(empty);
        store.Flush(ticket);
        store.Crash(survivors: 0);

        Assert.False(store.CollectionExists(pg));
    }
}
