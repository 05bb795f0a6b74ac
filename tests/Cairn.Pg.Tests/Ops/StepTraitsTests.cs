using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Ops;
using static Cairn.Pg.Tests.Ops.OpFixture;

namespace Cairn.Pg.Tests.Ops;

/// <summary>What steps say of themselves is what they do. Capabilities, repeated requests and full clusters go by it.</summary>
public sealed class StepTraitsTests
{
    /// <summary>Each has something to change or to return on the object below.</summary>
    public static TheoryData<ObjectOp> Steps =>
    [
        new CreateOp(false), new RemoveOp(), new StatOp(), new AssertExistsOp(), new AssertVersionOp(new Eversion(new(7), 1)),
        new WriteOp(1, Bytes("x")), new WriteFullOp(Bytes("x")), new AppendOp(Bytes("x")),
        new TruncateOp(1), new ZeroOp(0, 1), new ReadOp(0, 0),
        new MapDataOp(0, 9),
        new CompareExtentOp(0, Bytes("data")), new SetXattrOp("x", Bytes("2")),
        new RemoveXattrOp("x"), new GetXattrOp("x"), new GetXattrsOp(),
        new CompareXattrOp("x", Comparison.Equal, Bytes("1")),
        new OmapSetOp([new("k", Bytes("2"))]), new OmapRemoveKeysOp(["k"]), new OmapClearOp(),
        new OmapGetKeysOp(["k"]), new OmapGetRangeOp(null, 1), new OmapCompareOp("k", Comparison.Equal, Bytes("1")),
    ];

    /// <summary>On a PG, or on an object with snapshots.</summary>
    private static readonly Type[] Elsewhere =
    [
        typeof(ListObjectsOp), typeof(FindObjectsOp), typeof(ListChangedOp), typeof(MapChangesOp), typeof(RestoreOp), typeof(PauseOp),
        typeof(ResumeOp),
    ];

    [Theory]
    [MemberData(nameof(Steps))]
    public void A_step_does_what_its_traits_say(ObjectOp step)
    {
        var pg = new OpFixture();
        if (step is not CreateOp)
        {
            pg.MustRun(new WriteFullOp(Bytes("data")), new SetXattrOp("x", Bytes("1")), new OmapSetOp([new("k", Bytes("1"))]));
        }

        OpOutcome outcome = pg.Run(step);
        Assert.Equal(OpStatus.Ok, outcome.Status);
        Assert.Equal(outcome.Mutated, step.IsWrite);
        Assert.Equal(!ReferenceEquals(outcome.Results[0], StepResult.Done), step.Traits.HasFlag(StepTraits.Returns));
        Assert.Equal(step.Traits.HasFlag(StepTraits.Returns), step is StatOp || step.AnswerBytes > 0);
        Assert.True(outcome.After is null || !step.Traits.HasFlag(StepTraits.FreesSpace));
    }

    [Fact]
    public void No_kind_of_step_is_missing_above() =>
        Assert.Equal(
            typeof(ObjectOp).Assembly.GetTypes()
                .Where(static t => t.IsSubclassOf(typeof(ObjectOp)) && !Elsewhere.Contains(t))
                .Select(static t => t.Name).Order(),
            Steps.Select(static s => s.Data.GetType().Name).Distinct().Order());
}
