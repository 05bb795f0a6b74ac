using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg.Ops;
using static Cairn.Pg.Tests.Ops.OpFixture;

namespace Cairn.Pg.Tests.Ops;

public sealed class ObjectListerTests
{
    private readonly OpFixture _pg = new();

    [Fact]
    public void Pages_list_every_object_once_in_hash_order()
    {
        List<ObjectId> created = CreateObjects("", 600);
        var seen = new List<ObjectId>();
        ObjectId? after = null;
        StepResult page;
        do
        {
            page = List(new ListObjectsOp(after, 70, null));
            seen.AddRange(page.Objects);
            after = page.Objects[^1];
        } while (page.More);
        Assert.Equal(created.Order(), seen);
    }

    [Fact]
    public void Only_the_requested_namespace_is_listed()
    {
        CreateObjects("", 5);
        List<ObjectId> wanted = CreateObjects("fruit", 3);
        Assert.Equal(wanted.Order(), List(new ListObjectsOp(null, 100, "fruit")).Objects);
        Assert.Equal(5, List(new ListObjectsOp(null, 100, "")).Objects.Count);
        Assert.Equal(8, List(new ListObjectsOp(null, 100, null)).Objects.Count);
    }

    /// <summary>
    /// Otherwise a PG with a million other objects would block all other PGs of its shard until it had scanned them.
    /// </summary>
    [Fact]
    public void A_page_of_a_sparse_namespace_ends_before_the_entire_PG_is_scanned()
    {
        CreateObjects("", ObjectLister.MaxScanned * 3);
        List<ObjectId> wanted = CreateObjects("fruit", 3);
        var seen = new List<ObjectId>();
        int pages = 1;
        StepResult page = List(new ListObjectsOp(null, 100, "fruit"));
        for (; page.More; pages++)
        {
            seen.AddRange(page.Objects);
            Assert.Equal("", page.ListedTo!.Name); // The client must not see names from other namespaces.
            page = List(new ListObjectsOp(page.ListedTo, 100, "fruit"));
        }

        Assert.Equal(wanted.Order(), seen.Concat(page.Objects));
        Assert.Equal(4, pages);
    }

    [Fact]
    public void Missing_objects_are_listed_and_removed_ones_are_not()
    {
        List<ObjectId> created = [.. CreateObjects("", 4).Order()];
        var missing = new ObjectId(1, "", "elsewhere");
        IReadOnlyList<ObjectId> listed = ObjectLister
            .List(_pg.Store, TestPg, new ListObjectsOp(null, 100, null), OpLimits.Default, [missing, created[3]], id =>
                id == created[0]
            )
            .Objects;
        Assert.Equal(created.Skip(1).Append(missing).Order(), listed);
    }

    [Fact]
    public void Objects_are_found_by_name_even_if_they_are_missing_locally()
    {
        ObjectId stored = CreateObjects("", 1)[0];
        var op = new FindObjectsOp(
            stored.Namespace,
            ["nothing", stored.Name, .. Enumerable.Range(0, 7).Select(static i => $"no{i}"), "missing"]
        );
        StepResult result = ObjectLister.GetExistenceBitmap(_pg.Store, TestPg, op, static id => id.Name == "missing");
        Assert.Equal([0b10, 0b10], result.Data.ToArray());
    }

    private StepResult List(ListObjectsOp op) => ObjectLister.List(_pg.Store, TestPg, op, OpLimits.Default);

    private List<ObjectId> CreateObjects(string nspace, int count)
    {
        var ids = Enumerable.Range(0, count).Select(i => new ObjectId(1, nspace, $"object-{i}")).ToList();
        var transaction = new StoreTransaction();
        foreach (ObjectId id in ids)
        {
            transaction.Add(new TouchObject(id));
        }

        _pg.Store.Submit(TestPg, transaction);
        return ids;
    }
}
