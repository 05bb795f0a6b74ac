using System.Text;
using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>Snapshots preserve objects as they were when the snapshot first appeared in the map.</summary>
public sealed class SnapshotTests
{
    private TestCluster _cluster = new(4, 0, 1, 2);

    public SnapshotTests() => _cluster.Run();

    private ObjectId Id => _cluster.GetObjectId("a");

    [Fact]
    public void Only_the_first_write_after_a_snapshot_creates_a_clone()
    {
        _cluster.Write("a", "one");
        ulong first = _cluster.CreateSnapshot();
        Assert.Equal("one", ReadAt(first));
        Assert.Empty(ListClones(0));
        _cluster.Write("a", "two");
        _cluster.Write("a", "three");
        ulong second = _cluster.CreateSnapshot();
        ulong third = _cluster.CreateSnapshot();
        _cluster.Write("a", "four");
        Assert.Equal(
            ["one", "three", "three", "four"],
            [ReadAt(first), ReadAt(second), ReadAt(third), _cluster.Read("a")]
        );
        Assert.All([0, 1, 2], osd => Assert.Equal([first, third], ListClones(osd)));
        Assert.Equal(nameof(OpStatus.NoSuchSnapshot), ReadAt(third + 1));
        Assert.Equal(OpStatus.InvalidArgument, RunAtSnapshot(first, () => _cluster.Write("a", "no")).Status);
    }

    [Fact]
    public void Removing_a_snapshot_examines_only_its_own_clones()
    {
        List<string> names = ["a", .. Enumerable.Range(0, 300).Select(static i => $"other{i}")];
        foreach (string name in names)
        {
            _cluster.Write(name, "one");
        }

        ulong kept = _cluster.CreateSnapshot();
        foreach (string name in names)
        {
            _cluster.Write(name, "two");
        }

        ulong removed = _cluster.CreateSnapshot();
        _cluster.Write("a", "three");

        _cluster.RemoveSnapshots(removed);
        _cluster.RunFor(10_000);

        Assert.Equal([kept], ListClones(0));
        Assert.InRange(_cluster.Primary.Store.ListedByNamespace, 1, 3);
    }

    [Fact]
    public void The_statistics_include_the_data_that_only_snapshots_reference()
    {
        (long, long) GetUsage()
        {
            _cluster.RunFor(6000);
            return (_cluster.Primary.LastStats!.Bytes, _cluster.Primary.LastStats.SnapshotBytes);
        }

        _cluster.Write("a", "1111");
        ulong first = _cluster.CreateSnapshot();
        Assert.Equal((4, 0), GetUsage());
        _cluster.Down(1, 0, 2);
        _cluster.Run();
        _cluster.Write("a", "22222");
        ulong second = _cluster.CreateSnapshot();
        _cluster.Execute("a", new RollbackOp(first));
        Assert.Equal((4, 9), GetUsage());

        _cluster.Up(1, 1, 0, 2); // The new primary recovers the clones.
        Assert.Equal((4, 9), GetUsage());
        _cluster.AdvanceMap([3, 1, 0]); // This one had no copy of the PG.
        Assert.Equal((4, 9), GetUsage());
        Assert.Equal(new OsdId(3), _cluster.Primary.Id);

        _cluster.AdvanceMap(null, static m =>
            m with
            {
                Pools = m.Pools.SetItem(1, m.Pools[1] with { Flags = PoolFlags.Full }),
            }
        );
        _cluster.Run();
        _cluster.Execute("a", new RemoveOp());
        Assert.Equal((0, 9), GetUsage());
        _cluster.RemoveSnapshots(second);
        Assert.Equal((0, 4), GetUsage());
        _cluster.RemoveSnapshots(first);
        Assert.Equal((0, 0), GetUsage());
    }

    [Fact]
    public void Objects_created_or_removed_between_snapshots_appear_in_the_right_ones()
    {
        ulong before = _cluster.CreateSnapshot();
        _cluster.Write("a", "one");
        ulong during = _cluster.CreateSnapshot();
        Assert.Equal(OpStatus.Ok, _cluster.Execute("a", new RemoveOp()).Status);
        ulong after = _cluster.CreateSnapshot();
        Assert.Equal(
            [nameof(OpStatus.NotFound), "one", nameof(OpStatus.NotFound), nameof(OpStatus.NotFound)],
            [ReadAt(before), ReadAt(during), ReadAt(after), _cluster.Read("a")]
        );
        Assert.Equal(0, _cluster.Primary.LastStats!.Objects);
        Assert.Empty(List(ObjectId.Head));
        Assert.Equal(["a"], List(during));
        Assert.Equal(
            OpStatus.Ok,
            _cluster.Execute("a", new CreateOp(Exclusive: true), new AppendOp("again"u8.ToArray())).Status
        );
        Assert.Equal(
            [nameof(OpStatus.NotFound), "one", nameof(OpStatus.NotFound), "again"],
            [ReadAt(before), ReadAt(during), ReadAt(after), _cluster.Read("a")]
        );
    }

    [Fact]
    public void An_object_removed_and_recreated_in_one_operation_does_not_appear_in_an_earlier_snapshot()
    {
        ulong before = _cluster.CreateSnapshot();
        _cluster.Write("a", "one");
        Assert.Equal(OpStatus.Ok, _cluster.Execute("a", new RemoveOp(), new WriteFullOp("two"u8.ToArray())).Status);
        Assert.Equal([nameof(OpStatus.NotFound), "two"], [ReadAt(before), _cluster.Read("a")]);
        Assert.Empty(List(before));
    }

    /// <summary>A client that reads an object in parts asserts that it has not changed.</summary>
    [Fact]
    public void Trimming_clones_does_not_fail_a_version_assertion()
    {
        _cluster.Write("a", "one");
        ulong first = _cluster.CreateSnapshot();
        var isTwo = new AssertVersionOp(_cluster.Write("a", "two").Version);
        ulong second = _cluster.CreateSnapshot();
        _cluster.RemoveSnapshots(first);
        _cluster.RunFor(3000);
        Assert.Empty(ListClones(0));
        Assert.Equal(isTwo.Version, _cluster.Execute("a", new StatOp()).Results[0].Stat!.Value.Version);
        Assert.Equal(OpStatus.Ok, _cluster.Execute("a", isTwo, new ReadOp(0, 0)).Status);
        var isThree = new AssertVersionOp(_cluster.Write("a", "three").Version);
        Assert.Equal(OpStatus.VersionMismatch, _cluster.Execute("a", isTwo).Status);
        Assert.Equal(OpStatus.Ok, RunAtSnapshot(second, () => _cluster.Execute("a", isTwo)).Status);
        Assert.Equal(OpStatus.VersionMismatch, RunAtSnapshot(second, () => _cluster.Execute("a", isThree)).Status);
    }

    [Fact]
    public void Trimming_changes_neither_the_version_nor_the_xattrs_on_any_replica()
    {
        _cluster.Write("a", "one");
        ulong first = _cluster.CreateSnapshot();
        _cluster.Write("a", "two");
        ulong second = _cluster.CreateSnapshot();
        Eversion written = _cluster.Write("a", "three").Version;
        _cluster.Down(2, 0, 1);
        foreach (ulong snapshot in (ulong[])[first, second])
        {
            _cluster.RemoveSnapshots(snapshot);
            _cluster.RunFor(3000);
        }

        Assert.Empty(ListClones(0));
        _cluster.Up(2, 2, 0, 1);
        _cluster.RunFor(3000);
        OsdOpReply reply = _cluster.Execute("a", new StatOp(), new GetXattrsOp());
        Assert.Equal((written, written), (reply.Version, reply.Results[0].Stat!.Value.Version));
        Assert.Empty(reply.Results[1].Values);

        ulong third = _cluster.CreateSnapshot();
        Eversion later = _cluster.Write("a", "four").Version;
        Assert.Equal(later, _cluster.Execute("a", new StatOp()).Version);
        Assert.Equal(written, RunAtSnapshot(third, () => _cluster.Execute("a", new StatOp())).Version);
    }

    [Fact]
    public void A_read_at_a_snapshot_reports_the_version_of_its_clone_while_a_write_is_in_flight()
    {
        Eversion written = _cluster.Write("a", "0123456789").Version;
        ulong snapshot = _cluster.CreateSnapshot();
        Write(0, "x");
        _cluster.MessageFilter = static (_, _, message) => message is not RepOpReply;
        ulong write = _cluster.Submit("a", new WriteOp(0, "y"u8.ToArray()));
        _cluster.Run();
        Assert.Equal(written, RunAtSnapshot(snapshot, () => _cluster.Execute("a", new ReadOp(5, 1))).Version);
        Assert.Null(_cluster.FindReply(write));
    }

    [Fact]
    public void A_replica_that_was_down_receives_only_the_new_clones_and_changes()
    {
        _cluster.Write("a", new string('.', 100_000));
        ulong first = _cluster.CreateSnapshot();
        Write(10, "first");
        _cluster.Down(2, 0, 1);
        Write(20, "second");
        ulong second = _cluster.CreateSnapshot();
        Write(30, "third");
        List<Push> pushes = [];
        _cluster.MessageFilter = (_, _, message) =>
        {
            pushes.AddRange(message is Push push ? [push] : []);
            return true;
        };
        _cluster.Up(2, 0, 1, 2);
        _cluster.RunFor(3000);
        Assert.Equal([first, second], ListClones(2));
        Assert.Equal(
            ["second", "third"],
            pushes.SelectMany(static p => p.Data).Select(static d => Encoding.UTF8.GetString(d.Bytes.Span))
        );
        Assert.All([first, second, ObjectId.Head], snapshot =>
            Assert.Equal(ReadData(0, snapshot), ReadData(2, snapshot))
        );
    }

    [Fact]
    public void An_empty_replica_receives_all_clones_as_deltas()
    {
        _cluster.Write("a", new string('.', 100_000));
        ulong first = _cluster.CreateSnapshot();
        Write(10, "first");
        ulong second = _cluster.CreateSnapshot();
        _cluster.Execute("a", new TruncateOp(50_000), new SetXattrOp("x", "1"u8.ToArray()));
        long bytes = 0;
        _cluster.MessageFilter = (_, _, message) =>
        {
            bytes += message is Push push ? push.DataBytes : 0;
            return true;
        };
        _cluster.AdvanceMap([0, 1, 3]);
        _cluster.RunFor(10_000);
        Assert.Equal([first, second], ListClones(3));
        Assert.InRange(bytes, 100_000, 101_000);
        Assert.All([first, second, ObjectId.Head], snapshot =>
            Assert.Equal(ReadData(0, snapshot), ReadData(3, snapshot))
        );
    }

    /// <summary>There may be a thousand clones, each as large as the object.</summary>
    [Theory]
    [InlineData(2)]
    [InlineData(3)]
    public void Writes_do_not_wait_while_clones_are_pushed_to_a_replica(int target)
    {
        Write(0, "begin");
        _cluster.CreateSnapshot();
        Write(10, "first");
        if (target == 2)
        {
            _cluster.Down(2, 0, 1);
        }

        for (int i = 0; i < 5; i++)
        {
            Write((ulong)i, $"more{i}");
            _cluster.CreateSnapshot();
        }

        Write(20, "last");
        _cluster.MessageFilter = static (_, _, message) =>
            message is not Push { CloneInfo.Snapshot: not ObjectId.Head };
        if (target == 2)
        {
            _cluster.Up(2, 0, 1, 2);
        }
        else
        {
            _cluster.AdvanceMap([0, 1, 3]);
        }

        _cluster.RunFor(2 * _cluster.Options.ResendMs);
        ulong write = _cluster.Submit("a", new WriteOp(30, "now"u8.ToArray()));
        _cluster.Run();
        Assert.Equal(OpStatus.Ok, _cluster.FindReply(write)?.Status);
        _cluster.CreateSnapshot();
        Write(40, "then");

        _cluster.MessageFilter = static (_, _, _) => true;
        _cluster.RunFor(20 * _cluster.Options.ResendMs);
        Assert.Equal("active+clean", _cluster.Primary.LastStats!.State);
        Assert.Equal(7, ListClones(0).Count());
        Assert.Equal(ListClones(0), ListClones(target));
        Assert.All([.. ListClones(0), ObjectId.Head], snapshot =>
            Assert.Equal(ReadData(0, snapshot), ReadData(target, snapshot))
        );
    }

    /// <summary>
    /// The log then cannot show what the replica is missing, although it has all clones and lacks only the head.
    /// </summary>
    [Fact]
    public void Writes_do_not_wait_for_a_replica_that_was_down_longer_than_the_log_covers()
    {
        _cluster = new TestCluster(
            3,
            1,
            new PgOptions
            {
                MinLogEntries = 4,
                MaxLogEntries = 4,
                LogTrimBatch = 1,
            },
            [0, 1, 2]
        );
        _cluster.Run();
        for (int i = 0; i < 5; i++)
        {
            Write((ulong)i, $"more{i}");
            _cluster.CreateSnapshot();
        }

        Write(20, "last");
        _cluster.Down(2, 0, 1);
        Write(25, "away");
        for (int i = 0; i < 10; i++)
        {
            _cluster.Write("b", $"{i}");
        }

        _cluster.MessageFilter = static (_, _, message) =>
            message is not Push { CloneInfo.Snapshot: not ObjectId.Head };
        _cluster.Up(2, 0, 1, 2);
        _cluster.RunFor(2 * _cluster.Options.ResendMs);
        ulong write = _cluster.Submit("a", new WriteOp(30, "now"u8.ToArray()));
        _cluster.Run();
        Assert.Equal(OpStatus.Ok, _cluster.FindReply(write)?.Status);

        _cluster.MessageFilter = static (_, _, _) => true;
        _cluster.RunFor(20 * _cluster.Options.ResendMs);
        Assert.Equal("active+clean", _cluster.Primary.LastStats!.State);
        Assert.Equal(5, ListClones(0).Count());
        Assert.Equal(ListClones(0), ListClones(2));
        Assert.All([.. ListClones(0), ObjectId.Head], snapshot =>
            Assert.Equal(ReadData(0, snapshot), ReadData(2, snapshot))
        );
    }

    [Fact]
    public void Clones_of_a_removed_snapshot_are_trimmed_from_every_replica_automatically()
    {
        _cluster.Write("a", "one");
        ulong first = _cluster.CreateSnapshot();
        _cluster.Write("a", "two");
        ulong second = _cluster.CreateSnapshot();
        _cluster.Write("a", "three");
        ulong third = _cluster.CreateSnapshot();
        _cluster.Execute("a", new RemoveOp());
        _cluster.RemoveSnapshots(first, third);
        _cluster.RunFor(3000);
        Assert.All([0, 1, 2], osd => Assert.Equal([second], ListClones(osd)));
        Assert.Equal("two", ReadAt(second));
        Assert.Equal(_cluster.Map.SnapshotTrims[1], _cluster.Primary.LastStats!.TrimmedThrough);

        _cluster.RemoveSnapshots(second);
        _cluster.RunFor(3000);
        Assert.All([0, 1, 2], osd => Assert.Equal("", _cluster.GetContent(osd)));
    }

    /// <summary>
    /// The clones may be far larger than the head, and a continuously written object would wait for all of them.
    /// </summary>
    [Fact]
    public void A_deep_scrub_reads_clones_without_blocking_writes()
    {
        _cluster.Write("a", "one");
        ulong first = _cluster.CreateSnapshot();
        _cluster.Write("a", "two");
        _cluster.CreateSnapshot();
        _cluster.Write("a", "three");
        Assert.True(_cluster.Osds[2].Store.Corrupt(_cluster.Pg, Id.AtSnapshot(first)));
        HashSet<(bool IsKept, bool IsAwaited)> reads = [];
        _cluster.Primary.OnRead = id =>
            reads.Add((id.Snapshot != ObjectId.Head, _cluster.Primary[_cluster.Pg].Core.Scrub.BlocksWrite(Id)));
        _cluster.Primary.Handle(_cluster.Pg, new Inputs.ScrubCommand(Deep: true, Repair: false));
        _cluster.RunFor(10_000);
        Assert.Equal([(false, false), (false, true), (true, false)], reads.Order());
        Assert.Equal([KeyValuePair.Create(new OsdId(2), 1)], _cluster.Primary.LastStats!.ScrubErrorsByOsd);
    }

    [Fact]
    public void An_object_can_be_rolled_back_to_a_snapshot_and_forward_again()
    {
        _cluster.Write("a", "one");
        _cluster.Execute("a", new SetXattrOp("x", "1"u8.ToArray()), new OmapSetOp([new("k", "v"u8.ToArray())]));
        ulong first = _cluster.CreateSnapshot();
        _cluster.Execute("a", new WriteFullOp("longer"u8.ToArray()), new RemoveXattrOp("x"), new OmapClearOp());
        ulong second = _cluster.CreateSnapshot();
        Assert.Equal(OpStatus.Ok, _cluster.Execute("a", new RollbackOp(first)).Status);
        Assert.Equal("one", _cluster.Read("a"));
        Assert.Equal("1"u8.ToArray(), _cluster.Execute("a", new GetXattrOp("x")).Results[0].Data.ToArray());
        Assert.Single(_cluster.Execute("a", new OmapGetRangeOp(null, 9)).Results[0].Values);
        Assert.Equal(OpStatus.Ok, _cluster.Execute("a", new RollbackOp(second)).Status);
        Assert.Equal(["one", "longer", "longer"], [ReadAt(first), ReadAt(second), _cluster.Read("a")]);
        Assert.Equal(OpStatus.NoSuchSnapshot, _cluster.Execute("a", new RollbackOp(second + 1)).Status);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void An_object_that_was_striped_at_the_snapshot_is_not_rolled_back_without_its_other_stripe_units(
        bool isRemoved
    )
    {
        _cluster.Execute(
            "a",
            new WriteFullOp("one"u8.ToArray()),
            new SetXattrOp(StripedObjectFormat.LayoutXattr, "1"u8.ToArray())
        );
        ulong striped = _cluster.CreateSnapshot();
        _cluster.Execute(
            "a",
            new RemoveXattrOp(StripedObjectFormat.LayoutXattr),
            isRemoved ? new RemoveOp() : new TruncateOp(1)
        );

        Assert.Equal(OpStatus.Striped, _cluster.Execute("a", new RollbackOp(striped)).Status);
        Assert.Equal(isRemoved ? OpStatus.NotFound : OpStatus.Ok, _cluster.Execute("a", new StatOp()).Status);
    }

    [Fact]
    public void Differences_between_snapshots_are_reported_without_reading_data()
    {
        _cluster.Write("a", new string('.', 1000));
        _cluster.Write("b", "same");
        ulong first = _cluster.CreateSnapshot();
        Write(100, "xyz");
        _cluster.Write("c", "new");
        ulong second = _cluster.CreateSnapshot();
        Write(500, "xyz");
        Assert.Equal(["a", "c"], List(new ListChangedObjectsOp(null, 9, "", first, second)));
        Assert.Equal(["a"], List(new ListChangedObjectsOp(null, 9, "", second, ObjectId.Head)));
        Assert.Equal(["a", "b", "c"], List(new ListChangedObjectsOp(null, 9, "", 0, ObjectId.Head)));
        Assert.Equal([new StoredRange(100, 3)], MapChanges(second, first));
        Assert.Equal([new StoredRange(100, 3), new StoredRange(500, 3)], MapChanges(ObjectId.Head, first));
        Assert.Equal([new StoredRange(0, 1000)], MapChanges(second, 0));
        Assert.Empty(MapChanges(second, second));
    }

    [Theory]
    [InlineData(2)]
    [InlineData(3)]
    public void A_recovered_replica_reports_the_same_differences_between_snapshots(int later)
    {
        _cluster.Write("a", new string('.', 1000));
        _cluster.Execute("a", new ZeroOp(300, 400));
        ulong first = _cluster.CreateSnapshot();
        Write(0, "first");
        _cluster.Down(2, 0, 1);
        _cluster.Execute("a", new ZeroOp(200, 600));
        Write(400, "xyz");
        ulong second = _cluster.CreateSnapshot();
        Write(500, "xyz");
        StoredRange[] between = MapChanges(second, first),
            since = MapChanges(ObjectId.Head, second);
        StoredRange[][] stored = [MapData(first), MapData(second), MapData(ObjectId.Head)];
        Assert.Equal([new StoredRange(0, 5), new(200, 100), new(400, 3), new(700, 100)], between);
        _cluster.Up(2, 0, 1, later);
        _cluster.RunFor(10_000);
        _cluster.AdvanceMap([later, 0, 1]);
        _cluster.RunFor(10_000);
        Assert.Equal(new OsdId(later), _cluster.Primary.Id);
        Assert.Equal(between, MapChanges(second, first));
        Assert.Equal(since, MapChanges(ObjectId.Head, second));
        Assert.Equal(stored, [MapData(first), MapData(second), MapData(ObjectId.Head)]);
    }

    [Fact]
    public void Rolling_back_to_a_snapshot_restores_holes()
    {
        _cluster.Write("a", new string('.', 1000));
        _cluster.Execute("a", new ZeroOp(200, 600));
        _cluster.Execute("a", new WriteOp(500, new byte[10]));
        ulong first = _cluster.CreateSnapshot();
        Write(0, new string('x', 1000));
        Assert.Equal(OpStatus.Ok, _cluster.Execute("a", new RollbackOp(first)).Status);
        Assert.Equal(ReadAt(first), _cluster.Read("a"));
        Assert.Equal(MapData(first), MapData(ObjectId.Head));
        Assert.Equal([new StoredRange(0, 200), new(500, 10), new(800, 200)], MapData(ObjectId.Head));
    }

    /// <summary>
    /// The cost of a write grows with the square of its ranges. With 20,000, an OSD got stuck and exited.
    /// </summary>
    [Fact]
    public void Rolling_back_many_small_changes_writes_a_bounded_number_of_ranges()
    {
        const int Changes = 3000,
            Stride = 8;
        _cluster.Write("a", new string('.', Changes * Stride));
        ulong first = _cluster.CreateSnapshot();
        foreach (int[] batch in Enumerable.Range(0, Changes).Chunk(500))
        {
            _cluster.Execute("a", [.. batch.Select(i => new WriteOp((ulong)(i * Stride), "x"u8.ToArray()))]);
        }

        ulong second = _cluster.CreateSnapshot();

        Assert.Equal(OpStatus.Ok, _cluster.Execute("a", new RollbackOp(first)).Status);

        Assert.InRange(_cluster.Primary.LargestTransaction, 1, ObjectLimits.MaxSteps);
        Assert.Equal(ReadAt(first), _cluster.Read("a"));
        Assert.Equal(Changes, ReadAt(second).Count('x'));
    }

    /// <summary>
    /// A read of a fragmented clone takes milliseconds of CPU time, and an OSD exits if one step takes too long.
    /// </summary>
    [Fact]
    public void The_many_reads_of_one_operation_are_not_started_at_once()
    {
        _cluster.Write("a", new string('.', 1000));
        int started = 0;
        _cluster.Primary.ReadLatencyMs = 1000;
        _cluster.Primary.OnRead = _ => started++;

        ulong sequence = _cluster.Submit(
            "a",
            [.. Enumerable.Range(0, 100).Select(static i => new ReadOp((ulong)i * 2, 1))]
        );

        _cluster.RunFor(1500);
        Assert.InRange(started, 1, 32);
        _cluster.RunFor(10_000);
        Assert.Equal(100, _cluster.FindReply(sequence)!.Results.Count(static r => r.Data.Span is [(byte)'.']));
    }

    [Fact]
    public void An_operation_lists_extents_only_once()
    {
        _cluster.Write("a", "one");
        Assert.Equal(
            OpStatus.TooLarge,
            _cluster.Execute("a", new ListChangedExtentsOp(0, 0, 1), new ListExtentsOp(0, 1)).Status
        );
    }

    /// <summary>
    /// Otherwise a reply from this OSD could be followed by a write that another OSD with an older map includes in the
    /// snapshot.
    /// </summary>
    [Fact]
    public void A_client_with_an_older_map_is_notified_of_the_snapshot_epoch()
    {
        Epoch old = _cluster.Map.Epoch;
        _cluster.CreateSnapshot();
        var op = new OsdOp(new RequestId(7, 1000), _cluster.Pg, Id, old, [new WriteFullOp("x"u8.ToArray())]);
        _cluster.Primary.Handle(_cluster.Pg, new Inputs.ClientOp(op, 1000, _cluster.Client));
        _cluster.Run();
        Assert.Equal(_cluster.Map.Epoch, _cluster.FindReply(1000)!.SnapshotEpoch);
        Assert.Equal(Epoch.None, _cluster.Write("a", "y").SnapshotEpoch);
    }

    private void Write(ulong offset, string text) =>
        _cluster.Execute("a", new WriteOp(offset, Encoding.UTF8.GetBytes(text)));

    private T RunAtSnapshot<T>(ulong snapshot, Func<T> act)
    {
        _cluster.Snapshot = snapshot;
        T result = act();
        _cluster.Snapshot = ObjectId.Head;
        return result;
    }

    private string ReadAt(ulong snapshot) => RunAtSnapshot(snapshot, () => _cluster.Read("a"));

    private StoredRange[] MapChanges(ulong snapshot, ulong since) =>
        StoredRange.Decode(
            RunAtSnapshot(snapshot, () => _cluster.Execute("a", new ListChangedExtentsOp(since, 0, ulong.MaxValue)))
                .Results[0]
                .Data.Span
        );

    private StoredRange[] MapData(ulong snapshot) =>
        StoredRange.Decode(
            RunAtSnapshot(snapshot, () => _cluster.Execute("a", new ListExtentsOp(0, ulong.MaxValue)))
                .Results[0]
                .Data.Span
        );

    private IEnumerable<string> List(ulong snapshot) => List(new ListObjectsOp(null, 9, "") { Snapshot = snapshot });

    private IEnumerable<string> List(ObjectOp step)
    {
        ulong asked = _cluster.SubmitPgOp(step);
        _cluster.Run();
        return _cluster.FindReply(asked)!.Results[0].Objects.Select(static o => o.Name).Order();
    }

    private IEnumerable<ulong> ListClones(int osd) =>
        ObjectCloneQuery
            .ListHeadAndClones(_cluster.Osds[osd].Store, _cluster.Pg, Id)
            .Skip(1)
            .Select(static s => s.Id.Snapshot)
            .Reverse();

    private byte[] ReadData(int osd, ulong snapshot) =>
        _cluster.Osds[osd].Store.Read(_cluster.Pg, Id.AtSnapshot(snapshot), 0, ulong.MaxValue)!.Value.ToArray();
}
