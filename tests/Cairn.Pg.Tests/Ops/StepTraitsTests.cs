using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Ops;
using static Cairn.Pg.Tests.Ops.OpFixture;

namespace Cairn.Pg.Tests.Ops;

/// <summary>
/// The traits of each step match its behavior. Capabilities, resent requests and full clusters depend on them.
/// </summary>
public sealed class StepTraitsTests
{
    /// <summary>Steps that each change or return something on the test object.</summary>
    public static TheoryData<ObjectOp> Steps =>
        [
            new CreateOp(false),
            new RemoveOp(),
            new StatOp(),
            new AssertExistsOp(),
            new AssertVersionOp(new Eversion(new(7), 1)),
            new WriteOp(1, Bytes("x")),
            new WriteFullOp(Bytes("x")),
            new AppendOp(Bytes("x")),
            new TruncateOp(1),
            new ZeroOp(0, 1),
            new ReadOp(0, 0),
            new ListExtentsOp(0, 9),
            new CompareExtentOp(0, Bytes("data")),
            new SetXattrOp("x", Bytes("2")),
            new RemoveXattrOp("x"),
            new GetXattrOp("x"),
            new GetXattrsOp(),
            new CompareXattrOp("x", Comparison.Equal, Bytes("1")),
            new OmapSetOp([new("k", Bytes("2"))]),
            new OmapRemoveKeysOp(["k"]),
            new OmapClearOp(),
            new OmapGetKeysOp(["k"]),
            new OmapGetRangeOp(null, 1),
            new OmapCompareOp("k", Comparison.Equal, Bytes("1")),
            new WriteSameOp(0, 2, Bytes("x")),
            new ChecksumOp(ChecksumKind.Crc32C, 0, 0, 0, 0),
            new OmapRemoveRangeOp("", null),
            new OmapAddOp("n", 1),
        ];

    /// <summary>Steps that need a PG, or an object with snapshots.</summary>
    private static readonly Type[] TestedElsewhere =
    [
        typeof(ListObjectsOp),
        typeof(FindObjectsOp),
        typeof(ListChangedObjectsOp),
        typeof(ListChangedExtentsOp),
        typeof(RollbackOp),
        typeof(PauseOp),
        typeof(ResumeOp),
        typeof(AcquireLeaseOp),
        typeof(ReleaseLeaseOp),
        typeof(RenewLockOp),
        typeof(AssertLockOp),
        typeof(ListLeasesOp),
        typeof(PollWatchOp),
        typeof(NotifyOp),
        typeof(ReadClockOp),
        typeof(AssertBeforeOp),
        typeof(ListIntentsOp),
        typeof(ListUsageOp),
    ];

    [Theory]
    [MemberData(nameof(Steps))]
    public void A_step_behaves_as_its_traits_declare(ObjectOp step)
    {
        var pg = new OpFixture();
        if (step is not CreateOp)
        {
            pg.MustRun(
                new WriteFullOp(Bytes("data")),
                new SetXattrOp("x", Bytes("1")),
                new OmapSetOp([new("k", Bytes("1"))])
            );
        }

        OpOutcome outcome = pg.Run(step);
        Assert.Equal(OpStatus.Ok, outcome.Status);
        Assert.Equal(outcome.Mutated, step.IsWrite);
        Assert.Equal(
            !ReferenceEquals(outcome.Results[0], StepResult.Done),
            step.Traits.HasFlag(StepTraits.ReturnsResult)
        );
        // Results of a few bytes reserve no memory. A write-same reserves it for the expanded data instead.
        Assert.Equal(
            step.Traits.HasFlag(StepTraits.ReturnsResult),
            step is StatOp or OmapAddOp or (not WriteSameOp and { ReplyBytes: > 0 })
        );
        Assert.True(outcome.After is null || !step.Traits.HasFlag(StepTraits.FreesSpace));
    }

    [Fact]
    public void Every_step_type_is_covered() =>
        Assert.Equal(
            typeof(ObjectOp)
                .Assembly.GetTypes()
                .Where(static t => t.IsSubclassOf(typeof(ObjectOp)) && !TestedElsewhere.Contains(t))
                .Select(static t => t.Name)
                .Order(),
            Steps.Select(static s => s.Data.GetType().Name).Distinct().Order()
        );
}
