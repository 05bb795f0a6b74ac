using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Log;

namespace Cairn.Pg.Tests.Log;

public sealed class PgLogTests
{
    private static readonly ObjectId Id = new(1, "", "a");

    // A repair compares the replicas' versions with that of the latest change, so a rejected write must not block it
    // forever.
    [Fact]
    public void A_write_that_changed_nothing_is_not_the_latest_change_of_its_object()
    {
        PgLog log = new();
        log.Append(CreateEntry(LogEntryKind.Modify, 1));
        log.Append(CreateEntry(LogEntryKind.Noop, 2));
        Assert.True(log.TryFindLatestChange(Id, out LogEntry? latest));
        Assert.Equal(1UL, latest.Version.Version);
    }

    [Fact]
    public void A_deleted_object_stays_deleted_when_a_write_to_it_is_rejected()
    {
        PgLog log = new();
        log.Append(CreateEntry(LogEntryKind.Delete, 1));
        log.Append(CreateEntry(LogEntryKind.Noop, 2));
        Assert.True(log.TryFindLatestChange(Id, out LogEntry? latest));
        Assert.True(latest.IsDelete);
    }

    /// <summary>
    /// A request that is not in the log was never executed if it is younger than all requests that were dropped.
    /// </summary>
    [Fact]
    public void The_log_knows_the_age_of_the_requests_that_it_dropped()
    {
        PgLog log = new();
        for (ulong version = 1; version <= 200; version++)
        {
            log.Now = new PgTime((long)version * 1000, 0);
            log.Append(CreateEntry(LogEntryKind.Modify, version));
            if (log.Count >= 15 && log.TrimTo(log.GetVersionAt(4), dupsTracked: 30) is { Version: var forgotten })
            {
                long ageMs = (long)(version - forgotten) * 1000;
                Assert.False(log.CanDetectDupsWithin(ageMs));
                Assert.True(log.CanDetectDupsWithin(ageMs * 3 / 4));
            }

            Assert.Equal(version < 35, log.CanDetectDupsWithin(long.MaxValue / 2));
        }
    }

    private static LogEntry CreateEntry(LogEntryKind kind, ulong version) =>
        new(kind, Id, new Eversion(new Epoch(1), version), Eversion.Zero, default, 0);
}
