using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Simulation.Stores;

namespace Cairn.Simulation.Tests.Stores;

public sealed class ModelCloneTests
{
    [Fact]
    public void Cloning_to_an_existing_clone_replaces_it()
    {
        var store = new ModelStore();
        var pg = new PgId(1, 0);
        var head = new ObjectId(1, "", "o");
        ObjectId clone = head.AtSnapshot(7);
        store.Submit(pg, new StoreTransaction().Add(new CreateCollection()).Add(new TruncateData(head, 1)));
        store.Submit(pg, new StoreTransaction().Add(new CloneObject(head, clone)).Add(new TruncateData(head, 2)));

        store.Submit(pg, new StoreTransaction().Add(new CloneObject(head, clone)));

        // The limit ends the listing if the clone refers to itself.
        IEnumerable<(ObjectId Id, ObjectStat Stat)> chain = ObjectCloneQuery.ListHeadAndClones(store, pg, head).Take(3);
        Assert.Equal([(head, 2UL), (clone, 2UL)], chain.Select(static state => (state.Id, state.Stat.Size)));
    }
}
