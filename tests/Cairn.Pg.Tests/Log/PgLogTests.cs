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

    [Theory]
    [InlineData(1)]
    [InlineData(7)]
    [InlineData(200)]
    public void Every_request_stays_in_the_log_or_covered_by_a_bounded_number_of_floors(int clients)
    {
        PgOptions options = new() { DupsTracked = 30, ClientsTracked = 10 };
        Epoch epoch = new(5);
        PgLog log = new();
        for (ulong version = 1; version <= 200; version++)
        {
            log.Append(CreateEntry(LogEntryKind.Modify, version) with { Request = GetRequest(version) });
            if (log.Count >= 15)
            {
                log.TrimTo(log.GetVersionAt(4), options, epoch);
            }

            for (ulong earlier = 1; earlier <= version; earlier++)
            {
                bool isCovered = log.Floors.Covers(GetRequest(earlier), new Eversion(epoch, earlier - 1));
                Assert.NotEqual(log.TryFindRequest(GetRequest(earlier), out _), isCovered);
            }

            Assert.InRange(log.Floors.Count, 0, options.ClientsTracked);
        }

        RequestId GetRequest(ulong version) => new(version % (ulong)clients, version);
    }

    [Fact]
    public void A_rewind_forgets_the_rewound_requests_but_not_the_dropped_ones()
    {
        PgOptions options = new() { DupsTracked = 10 };
        Epoch epoch = new(1);
        PgLog log = new();
        for (ulong version = 1; version <= 20; version++)
        {
            log.Append(CreateEntry(LogEntryKind.Modify, version) with { Request = new RequestId(7, version) });
        }

        log.TrimTo(new Eversion(epoch, 15), options, epoch);
        log.RewindTo(new Eversion(epoch, 17));

        Assert.True(log.Floors.Covers(new RequestId(7, 10), Eversion.Zero));

        // A rewound write has been undone, so a copy that its client resends must be executed.
        RequestId rewound = new(7, 18);
        Assert.False(log.TryFindRequest(rewound, out _));
        Assert.False(log.Floors.Covers(rewound, Eversion.Zero));
    }

    [Fact]
    public void A_client_cannot_raise_the_floor_of_another_entity()
    {
        RequestFloors floors = new();
        floors.Add(new DupEntry(new Eversion(new Epoch(1), 1), new RequestId(7, 1000, Sender: 1)), new Epoch(1));
        Assert.True(floors.Covers(new RequestId(7, 5, Sender: 1), Eversion.Zero));
        Assert.False(floors.Covers(new RequestId(7, 5, Sender: 2), Eversion.Zero));
    }

    private static LogEntry CreateEntry(LogEntryKind kind, ulong version) =>
        new(kind, Id, new Eversion(new Epoch(1), version), Eversion.Zero, default, 0);
}
