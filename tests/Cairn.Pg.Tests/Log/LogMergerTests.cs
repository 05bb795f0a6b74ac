using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Info;
using Cairn.Pg.Log;
using Cairn.Pg.Missing;

namespace Cairn.Pg.Tests.Log;

public sealed class LogMergerTests
{
    [Fact]
    public void New_entries_make_their_objects_missing()
    {
        PgLog log = CreateLog(Modify("a", 1, 1));
        LogMergeResult outcome = Merge(
            log,
            out MissingSet missing,
            Modify("a", 1, 1),
            Modify("a", 1, 2, prior: V(1, 1)),
            Modify("b", 1, 3)
        );
        Assert.Equal(
            [new MissingItem(Id("a"), V(1, 2), V(1, 1)), new MissingItem(Id("b"), V(1, 3), Eversion.Zero)],
            missing.Items.OrderBy(m => m.Need)
        );
        Assert.Equal(V(1, 3), log.Head);
        Assert.Empty(outcome.Divergent);
    }

    [Fact]
    public void A_new_delete_removes_the_object_and_leaves_nothing_missing()
    {
        PgLog log = CreateLog(Modify("a", 1, 1));
        LogMergeResult outcome = Merge(log, out MissingSet missing, Modify("a", 1, 1), Delete("a", 1, 2, V(1, 1)));
        Assert.True(missing.IsEmpty);
        Assert.Equal([Id("a")], outcome.Removed);
    }

    [Fact]
    public void A_deleted_and_recreated_object_is_missing_and_not_removed()
    {
        PgLog log = CreateLog(Modify("a", 1, 1));
        LogMergeResult outcome = Merge(
            log,
            out MissingSet missing,
            Modify("a", 1, 1),
            Delete("a", 1, 2, V(1, 1)),
            Modify("a", 1, 3)
        );
        Assert.Equal(V(1, 3), Assert.Single(missing.Items).Need);
        Assert.Empty(outcome.Removed);
    }

    [Fact]
    public void A_divergent_creation_is_removed()
    {
        PgLog log = CreateLog(Modify("a", 1, 1), Modify("new", 1, 2));
        LogMergeResult outcome = Merge(log, out MissingSet missing, Modify("a", 1, 1), Modify("b", 3, 2));
        Assert.Equal([Id("new")], outcome.Removed);
        Assert.Equal(Id("b"), Assert.Single(missing.Items).Object);
        Assert.Equal(V(3, 2), log.Head);
    }

    [Fact]
    public void A_divergent_change_makes_the_prior_version_missing()
    {
        PgLog log = CreateLog(Modify("a", 1, 1), Modify("a", 1, 2, prior: V(1, 1)));
        LogMergeResult outcome = Merge(log, out MissingSet missing, Modify("a", 1, 1));
        Assert.Equal(new MissingItem(Id("a"), V(1, 1), Eversion.Zero), Assert.Single(missing.Items));
        Assert.Equal([Id("a")], outcome.Removed);
        Assert.Equal(V(1, 1), log.Head);
    }

    [Fact]
    public void The_first_of_several_divergent_changes_determines_the_version_to_roll_back_to()
    {
        PgLog log = CreateLog(
            Modify("a", 1, 1),
            Modify("a", 1, 2, prior: V(1, 1)),
            Delete("a", 1, 3, V(1, 2)),
            Modify("a", 1, 4)
        );
        Merge(log, out MissingSet missing, Modify("a", 1, 1));
        Assert.Equal(V(1, 1), Assert.Single(missing.Items).Need);
    }

    [Fact]
    public void A_divergent_deletion_makes_the_object_missing()
    {
        PgLog log = CreateLog(Modify("a", 1, 1), Delete("a", 1, 2, V(1, 1)));
        Merge(log, out MissingSet missing, Modify("a", 1, 1));
        Assert.Equal(V(1, 1), Assert.Single(missing.Items).Need);
    }

    [Fact]
    public void A_divergent_change_superseded_by_a_newer_one_leaves_no_usable_version()
    {
        PgLog log = CreateLog(Modify("a", 1, 1), Modify("a", 1, 2, prior: V(1, 1)));
        Merge(log, out MissingSet missing, Modify("a", 1, 1), Modify("a", 3, 2, prior: V(1, 1)));
        Assert.Equal(new MissingItem(Id("a"), V(3, 2), Eversion.Zero), Assert.Single(missing.Items));
    }

    [Fact]
    public void An_object_that_never_received_its_divergent_change_is_no_longer_missing()
    {
        PgLog log = CreateLog(Modify("a", 1, 1), Modify("a", 1, 2, prior: V(1, 1)));
        var missing = new MissingSet([new MissingItem(Id("a"), V(1, 2), V(1, 1))]);
        LogMerger.Merge(log, missing, BackfillCursor.Complete, CreateSegment(Modify("a", 1, 1)));
        Assert.True(missing.IsEmpty);
    }

    [Fact]
    public void Objects_beyond_last_backfill_are_never_missing()
    {
        PgLog log = CreateLog(Modify("a", 1, 1));
        var missing = new MissingSet();
        LogMerger.Merge(log, missing, BackfillCursor.Start, CreateSegment(Modify("a", 1, 1), Modify("b", 1, 2)));
        Assert.True(missing.IsEmpty);
        Assert.Equal(V(1, 2), log.Head);
    }

    [Fact]
    public void A_noop_entry_makes_nothing_missing_and_its_request_is_tracked()
    {
        PgLog log = CreateLog(Modify("a", 1, 1));
        var request = new RequestId(9, 9);
        var noop = new LogEntry(LogEntryKind.Noop, Id("a"), V(1, 2), V(1, 1), request, 0, OpStatus.Exists);
        Merge(log, out MissingSet missing, Modify("a", 1, 1), noop);
        Assert.True(missing.IsEmpty);
        Assert.True(log.TryFindRequest(request, out DupEntry done));
        Assert.Equal(OpStatus.Exists, done.Status);
    }

    [Fact]
    public void Dups_without_a_request_id_are_not_merged()
    {
        PgLog log = PgLog.From(new LogSegment(V(1, 2), V(1, 3), [Modify("a", 1, 3)], []));
        Assert.Empty(log.MergeDups([new DupEntry(V(1, 1), default, OpStatus.Ok)]));
        Assert.Single(log.MergeDups([new DupEntry(V(1, 2), new RequestId(9, 9), OpStatus.Ok)]));
    }

    /// <summary>
    /// The store keys dups by version, so such a dup would overwrite an entry that is not trimmed locally.
    /// </summary>
    [Fact]
    public void Dups_after_the_tail_are_not_merged()
    {
        PgLog log = CreateLog(Modify("a", 1, 1));
        Assert.Empty(log.MergeDups([new DupEntry(V(1, 1), default, OpStatus.Ok)]));
        Assert.Empty(log.MergeDups([new DupEntry(V(1, 1), new RequestId(9, 9), OpStatus.Ok)]));
    }

    [Fact]
    public void Requests_of_divergent_entries_are_no_longer_tracked()
    {
        PgLog log = CreateLog(Modify("a", 1, 1), Modify("a", 1, 2, prior: V(1, 1)));
        Merge(log, out _, Modify("a", 1, 1));
        Assert.False(log.TryFindRequest(new RequestId(1, 2), out _));
        Assert.True(log.TryFindRequest(new RequestId(1, 1), out _));
    }

    [Fact]
    public void A_longer_log_extends_the_tail()
    {
        PgLog log = PgLog.From(new LogSegment(V(1, 2), V(1, 3), [Modify("c", 1, 3)], []));
        LogMergeResult outcome = Merge(
            log,
            out MissingSet missing,
            Modify("a", 1, 1),
            Modify("b", 1, 2),
            Modify("c", 1, 3)
        );
        Assert.Equal(2, outcome.Extended.Count);
        Assert.Equal(Eversion.Zero, log.Tail);
        Assert.True(missing.IsEmpty);
    }

    [Fact]
    public void A_trimmed_request_is_tracked_until_the_dup_limit_is_reached()
    {
        PgLog log = CreateLog([.. Enumerable.Range(1, 10).Select(i => Modify($"o{i}", 1, (ulong)i))]);
        Assert.Null(log.TrimTo(V(1, 5), new PgOptions { DupsTracked = 10 }, new Epoch(1)));
        Assert.True(log.TryFindRequest(new RequestId(1, 1), out _));
        Assert.Equal(V(1, 2), log.TrimTo(V(1, 6), new PgOptions { DupsTracked = 8 }, new Epoch(1)));
        Assert.False(log.TryFindRequest(new RequestId(1, 2), out _));
        Assert.True(log.TryFindRequest(new RequestId(1, 3), out _));
    }

    [Fact]
    public void After_a_split_each_log_has_its_own_entries_and_the_same_head()
    {
        PgLog log = CreateLog(Modify("a", 1, 1), Modify("b", 1, 2), Modify("a", 1, 3, prior: V(1, 1)));
        PgLog child = log.SplitOut(id => id.Name == "a");
        Assert.Equal((1, 2), (log.Count, child.Count));
        Assert.Equal(V(1, 3), log.Head);
        Assert.Equal(V(1, 3), child.Head);
        log.Append(Modify("b", 4, 4, prior: V(1, 2)));
        Assert.Equal([V(4, 4)], log.GetSegmentAfter(V(1, 3)).Entries.Select(e => e.Version));
    }

    internal static Eversion V(uint epoch, ulong version) => new(new Epoch(epoch), version);

    internal static ObjectId Id(string name) => new(1, "", name);

    internal static LogEntry Modify(string name, uint epoch, ulong version, Eversion prior = default) =>
        new(LogEntryKind.Modify, Id(name), V(epoch, version), prior, new RequestId(epoch, version), 0);

    private static LogEntry Delete(string name, uint epoch, ulong version, Eversion prior) =>
        new(LogEntryKind.Delete, Id(name), V(epoch, version), prior, new RequestId(epoch, version), 0);

    private static LogSegment CreateSegment(params LogEntry[] entries) =>
        new(Eversion.Zero, entries[^1].Version, entries, []);

    private static PgLog CreateLog(params LogEntry[] entries) => PgLog.From(CreateSegment(entries));

    private static LogMergeResult Merge(PgLog log, out MissingSet missing, params LogEntry[] authority)
    {
        missing = new MissingSet();
        return LogMerger.Merge(log, missing, BackfillCursor.Complete, CreateSegment(authority));
    }
}
