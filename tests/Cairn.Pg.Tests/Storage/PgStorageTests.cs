using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg.Info;
using Cairn.Pg.Intervals;
using Cairn.Pg.Log;
using Cairn.Pg.Missing;
using Cairn.Pg.Storage;
using Cairn.Simulation.Stores;

namespace Cairn.Pg.Tests.Storage;

/// <summary>
/// A PG's head, tail and counts are read back from the newest write, or from a later change to the log.
/// </summary>
public sealed class PgStorageTests
{
    private static readonly PgId Pg = new(1, 0);
    private readonly ModelStore _store = new();

    public PgStorageTests()
    {
        Submit(new StoreTransaction().Add(new CreateCollection()));
        SaveInfo(head: V(3, 0), tail: V(3, 0), objects: 0, bytes: 0);
    }

    [Fact]
    public void A_write_stores_the_head_tail_and_counts()
    {
        Write(V(3, 1), tail: V(3, 0), objects: 1, bytes: 10);
        Write(V(3, 2), tail: V(3, 1), objects: 2, bytes: 30);

        AssertStored(head: V(3, 2), tail: V(3, 1), objects: 2, bytes: 30);
        Assert.Equal([V(3, 2)], ReadEntryVersions());
        Assert.Equal([V(3, 1)], PgStorage.Read(_store, Pg).Log.ListDups().Select(static d => d.Version));
    }

    [Fact]
    public void The_newer_of_a_stored_info_and_a_write_takes_precedence()
    {
        Write(V(3, 1), tail: V(3, 0), objects: 1, bytes: 10);
        SaveInfo(head: V(3, 1), tail: V(2, 9), objects: 5, bytes: 50);
        AssertStored(head: V(3, 1), tail: V(2, 9), objects: 5, bytes: 50);

        Write(V(4, 2), tail: V(3, 0), objects: 6, bytes: 60);
        AssertStored(head: V(4, 2), tail: V(3, 0), objects: 6, bytes: 60);
    }

    [Fact]
    public void Divergent_writes_no_longer_determine_the_stored_info()
    {
        Write(V(3, 1), tail: V(3, 0), objects: 1, bytes: 10);
        Write(V(3, 2), tail: V(3, 1), objects: 2, bytes: 20);
        Write(V(3, 3), tail: V(3, 1), objects: 3, bytes: 30);
        PgLog log = PgStorage.Read(_store, Pg).Log;
        var missing = new MissingSet();
        LogMergeResult outcome = LogMerger.Merge(
            log,
            missing,
            BackfillCursor.Complete,
            new LogSegment(V(3, 1), V(3, 1), [], [])
        );
        var transaction = new StoreTransaction();
        PgStorage.AddLogMergeResult(transaction, log, outcome, missing);
        SaveInfo(log.Head, log.Tail, objects: 7, bytes: 70, transaction);

        AssertStored(head: V(3, 1), tail: V(3, 1), objects: 7, bytes: 70);
        Assert.Empty(ReadEntryVersions());
    }

    [Fact]
    public void Merged_entries_do_not_determine_the_stored_info_but_the_next_write_does()
    {
        Write(V(3, 1), tail: V(3, 0), objects: 1, bytes: 10);
        Write(V(3, 2), tail: V(3, 0), objects: 2, bytes: 20);
        PgLog log = PgStorage.Read(_store, Pg).Log;
        var missing = new MissingSet();
        LogMergeResult outcome = LogMerger.Merge(
            log,
            missing,
            BackfillCursor.Complete,
            new LogSegment(V(3, 1), V(5, 3), [CreateEntry(V(5, 2)), CreateEntry(V(5, 3))], [])
        );
        var transaction = new StoreTransaction();
        PgStorage.AddLogMergeResult(transaction, log, outcome, missing);
        SaveInfo(log.Head, log.Tail, objects: 9, bytes: 90, transaction);
        AssertStored(head: V(5, 3), tail: V(3, 0), objects: 9, bytes: 90);
        Assert.Equal([V(3, 1), V(5, 2), V(5, 3)], ReadEntryVersions());

        Write(V(6, 4), tail: V(3, 1), objects: 10, bytes: 100);
        AssertStored(head: V(6, 4), tail: V(3, 1), objects: 10, bytes: 100);
    }

    [Fact]
    public void A_log_replaced_by_an_older_one_matches_its_stored_info()
    {
        Write(V(3, 1), tail: V(3, 0), objects: 1, bytes: 10);
        Write(V(3, 2), tail: V(3, 0), objects: 2, bytes: 20);
        var transaction = new StoreTransaction();
        PgLog log = PgLog.From(
            new LogSegment(V(2, 7), V(2, 8), [CreateEntry(V(2, 8))], [new DupEntry(V(2, 7), new RequestId(1, 7))])
        );
        PgStorage.AddLogRewrite(transaction, log, new MissingSet());
        SaveInfo(log.Head, log.Tail, objects: 0, bytes: 0, transaction);

        AssertStored(head: V(2, 8), tail: V(2, 7), objects: 0, bytes: 0);
        Assert.Equal([V(2, 8)], ReadEntryVersions());
    }

    [Fact]
    public void A_head_advanced_without_an_entry_is_kept_until_the_next_write()
    {
        Write(V(3, 1), tail: V(3, 0), objects: 1, bytes: 10);

        // A split moved the entries up to this version to the other PG.
        SaveInfo(head: V(3, 9), tail: V(3, 0), objects: 4, bytes: 40);
        AssertStored(head: V(3, 9), tail: V(3, 0), objects: 4, bytes: 40);

        Write(V(3, 10), tail: V(3, 0), objects: 5, bytes: 50);
        AssertStored(head: V(3, 10), tail: V(3, 0), objects: 5, bytes: 50);
    }

    [Fact]
    public void Dups_and_trimmed_entries_are_loaded_in_order()
    {
        SaveInfo(head: V(3, 2), tail: V(3, 2), objects: 0, bytes: 0, CreateDupTransaction(V(3, 2)));
        Write(V(3, 3), tail: V(3, 2), objects: 1, bytes: 10);
        SaveInfo(head: V(3, 3), tail: V(3, 2), objects: 1, bytes: 10, CreateDupTransaction(V(3, 1)));
        Write(V(3, 4), tail: V(3, 3), objects: 1, bytes: 10);

        Assert.Equal(
            [V(3, 1), V(3, 2), V(3, 3)],
            PgStorage.Read(_store, Pg).Log.ListDups().Select(static d => d.Version)
        );
        Assert.Equal([V(3, 4)], ReadEntryVersions());
    }

    [Fact]
    public void Dups_and_request_ages_are_read_as_release_0_1_stored_them()
    {
        byte[] dupWithoutSender = [2, 3, 1, 9, 0, 0, 0, 0, 0, 0, 0, 4, 0];
        byte[] wallClockThenAges = [0x80, 0x80, 0x01, 0, 100];
        StoreTransaction transaction = new StoreTransaction()
            .Add(new SetLog(V(3, 1), dupWithoutSender))
            .Add(new SetMeta(MetaKeys.LegacyRequestAges, wallClockThenAges));
        SaveInfo(head: V(3, 1), tail: V(3, 1), objects: 0, bytes: 0, transaction);

        PgLog log = PgStorage.Read(_store, Pg).Log;
        Assert.Equal(new DupEntry(V(3, 1), new RequestId(9, 4)), Assert.Single(log.ListDups()));

        // The requests that release 0.1 has dropped had no position.
        Assert.True(log.Floors.Covers(new RequestId(9, 3), Eversion.Zero));
        Assert.False(log.Floors.Covers(new RequestId(8, 1), V(3, 0)));
    }

    private static StoreTransaction CreateDupTransaction(Eversion version)
    {
        var transaction = new StoreTransaction();
        PgStorage.AddDup(transaction, new DupEntry(version, new RequestId(1, version.Version)));
        return transaction;
    }

    private static Eversion V(uint epoch, ulong version) => new(new Epoch(epoch), version);

    private static LogEntry CreateEntry(Eversion version) =>
        new(
            LogEntryKind.Modify,
            new ObjectId(Pg.Pool, "", $"object-{version}"),
            version,
            Eversion.Zero,
            new RequestId(1, version.Version),
            5
        );

    private List<Eversion> ReadEntryVersions()
    {
        PgLog log = PgStorage.Read(_store, Pg).Log;
        return [.. Enumerable.Range(0, log.Count).Select(log.GetVersionAt)];
    }

    private void Write(Eversion version, Eversion tail, long objects, long bytes)
    {
        var transaction = new StoreTransaction();
        PgStorage.AddWriteEntry(transaction, CreateEntry(version), new FastInfo(tail, objects, bytes));
        Submit(transaction);
    }

    private void SaveInfo(Eversion head, Eversion tail, long objects, long bytes, StoreTransaction? with = null)
    {
        StoreTransaction transaction = with ?? new StoreTransaction();
        var info = new PgInfo
        {
            Pg = Pg,
            LastUpdate = head,
            LogTail = tail,
            ObjectCount = objects,
            Bytes = bytes,
        };
        PgStorage.AddInfo(transaction, info, new Epoch(3), pgNum: 1, PastIntervals.None);
        Submit(transaction);
    }

    private void Submit(StoreTransaction transaction) => _store.Submit(Pg, transaction);

    private void AssertStored(Eversion head, Eversion tail, long objects, long bytes)
    {
        StoredPg stored = PgStorage.Read(_store, Pg);
        Assert.Equal(
            (head, tail, objects, bytes),
            (stored.Info.LastUpdate, stored.Info.LogTail, stored.Info.ObjectCount, stored.Info.Bytes)
        );
        Assert.Equal((head, tail), (stored.Log.Head, stored.Log.Tail));
    }
}
