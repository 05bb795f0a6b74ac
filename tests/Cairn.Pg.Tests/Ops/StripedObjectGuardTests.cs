using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Ops;
using static Cairn.Pg.Tests.Ops.OpFixture;

namespace Cairn.Pg.Tests.Ops;

public sealed class StripedObjectGuardTests
{
    private static readonly ReadOnlyMemory<byte> Layout = Bytes("1 10485760 4194304 00000000000000ab");

    private readonly OpFixture _pg = new();

    public StripedObjectGuardTests() =>
        _pg.MustRun(
            new WriteFullOp(new byte[StripedObjectFormat.StripeUnitBytes]),
            new SetXattrOp(StripedObjectFormat.LayoutXattr, Layout)
        );

    public static TheoryData<ObjectOp> DataSteps =>
        [
            new ReadOp(0, 0),
            new ReadOp(17, 5),
            new StatOp(),
            new CompareExtentOp(0, new byte[1]),
            new WriteOp(0, Bytes("x")),
            new WriteFullOp(Bytes("x")),
            new AppendOp(Bytes("x")),
            new TruncateOp(0),
            new ZeroOp(0, 1),
            new RemoveOp(),
        ];

    [Theory]
    [MemberData(nameof(DataSteps))]
    public void A_data_step_on_the_first_piece_of_a_striped_file_is_rejected_and_changes_nothing(ObjectOp step)
    {
        OpOutcome outcome = _pg.Run(new SetXattrOp("a", Bytes("1")), step);
        Assert.Equal(OpStatus.Striped, outcome.Status);
        Assert.Contains("cairn get", outcome.Message, StringComparison.Ordinal);
        Assert.Equal(
            [StripedObjectFormat.LayoutXattr],
            _pg.MustRun(new GetXattrsOp())[0].Values.Select(static v => v.Key)
        );
        Assert.Equal(
            (ulong)StripedObjectFormat.StripeUnitBytes,
            _pg.MustRun(new StatOp(), new GetXattrsOp())[0].Stat!.Value.Size
        );
    }

    [Theory]
    [MemberData(nameof(DataSteps))]
    public void An_operation_that_accesses_the_layout_xattr_is_allowed(ObjectOp step) =>
        _pg.MustRun(new CompareXattrOp(StripedObjectFormat.LayoutXattr, Comparison.Equal, Layout), step);

    /// <summary>A writer that also gets the xattrs sees them too late.</summary>
    [Fact]
    public void An_operation_that_gets_all_xattrs_is_allowed_if_it_only_reads()
    {
        _pg.MustRun(new ReadOp(0, 1), new GetXattrsOp());
        Assert.Equal(OpStatus.Striped, _pg.Run(new GetXattrsOp(), new WriteFullOp(Bytes("x"))).Status);
    }

    [Fact]
    public void Steps_that_do_not_use_data_are_allowed() =>
        _pg.MustRun(
            new AssertExistsOp(),
            new SetXattrOp("a", Bytes("1")),
            new GetXattrOp("a"),
            new OmapSetOp([new("k", Bytes("v"))])
        );

    [Fact]
    public void A_failed_assertion_takes_precedence_over_the_striping_error() =>
        Assert.Equal(OpStatus.VersionMismatch, _pg.Run(new AssertVersionOp(Eversion.Zero), new ReadOp(0, 0)).Status);

    [Fact]
    public void A_large_object_without_a_layout_is_not_striped()
    {
        _pg.MustRun(new RemoveXattrOp(StripedObjectFormat.LayoutXattr));
        _pg.MustRun(new ReadOp(0, 1), new AppendOp(Bytes("x")), new RemoveOp());
    }
}
