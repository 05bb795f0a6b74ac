using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Ops;
using static Cairn.Pg.Tests.Ops.OpFixture;

namespace Cairn.Pg.Tests.Ops;

public sealed class OpValidatorTests
{
    public static TheoryData<ObjectOp, OpStatus> BadSteps =>
        new()
        {
            { new SetXattrOp("", default), OpStatus.InvalidArgument },
            { new SetXattrOp(new string('x', 101), default), OpStatus.NameTooLong },
            { new SetXattrOp("x", new byte[(64 << 10) + 1]), OpStatus.TooLarge },
            { new GetXattrOp("half \uD800"), OpStatus.InvalidArgument },
            { new TruncateOp((128UL << 20) + 1), OpStatus.TooLarge },
            { new WriteOp(ulong.MaxValue, new byte[1]), OpStatus.TooLarge },
            { new ZeroOp(ulong.MaxValue, 2), OpStatus.InvalidArgument },
            { new ReadOp(ulong.MaxValue, 2), OpStatus.InvalidArgument },
            { new OmapGetRangeOp(null, 0), OpStatus.InvalidArgument },
            { new OmapRemoveKeysOp([new string('k', 4097)]), OpStatus.NameTooLong },
            { new CompareXattrOp("x", (Comparison)9, default), OpStatus.InvalidArgument },
            { new ListObjectsOp(null, 10, null), OpStatus.InvalidArgument },
        };

    [Theory]
    [MemberData(nameof(BadSteps))]
    public void A_malformed_step_is_rejected_with_its_position(ObjectOp step, OpStatus expected)
    {
        OpError? fault = Check(Id, new CreateOp(false), step);
        Assert.Equal(expected, fault?.Status);
        Assert.StartsWith("step 2 of 2 (", fault!.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Names_are_measured_in_utf8_bytes()
    {
        Assert.Null(Check(new ObjectId(1, new string('n', 256), new string('é', 1024)), new StatOp()));
        Assert.Equal(OpStatus.NameTooLong, Check(new ObjectId(1, "", new string('é', 1025)), new StatOp())?.Status);
        Assert.Equal(OpStatus.NameTooLong, Check(new ObjectId(1, new string('n', 257), "x"), new StatOp())?.Status);
        Assert.Equal(OpStatus.InvalidArgument, Check(new ObjectId(1, "", ""), new StatOp())?.Status);
        Assert.Equal(OpStatus.InvalidArgument, Check(new ObjectId(1, "", "\uDC00\uD800"), new StatOp())?.Status);
        Assert.Null(Check(new ObjectId(1, "", "\U0001F34E"), new StatOp()));
    }

    [Fact]
    public void A_lowered_name_limit_applies_only_to_writes()
    {
        OpLimits limits = OpLimits.Default with { MaxNameBytes = 3 };
        Assert.Null(Check(limits, new ReadOp(0, 0)));
        Assert.Null(Check(limits, new RemoveOp()));
        Assert.Equal(OpStatus.NameTooLong, Check(limits, new AppendOp(default))?.Status);
    }

    [Fact]
    public void An_operation_must_have_steps_and_belong_to_the_pool()
    {
        Assert.Equal(OpStatus.InvalidArgument, Check(Id)?.Status);
        Assert.Equal(OpStatus.InvalidArgument, Check(new ObjectId(2, "", "x"), new StatOp())?.Status);
        Assert.Equal(OpStatus.InvalidArgument, Check((ObjectId?)null, new StatOp())?.Status);
        Assert.Null(Check((ObjectId?)null, new ListObjectsOp(null, 10, null)));
    }

    /// <summary>Otherwise a client that may list one namespace could list the others with a second step.</summary>
    [Fact]
    public void A_listing_must_have_exactly_one_step() =>
        Assert.Equal(
            OpStatus.InvalidArgument,
            Check((ObjectId?)null, new ListObjectsOp(null, 10, "mine"), new ListObjectsOp(null, 10, null))?.Status
        );

    [Fact]
    public void The_total_payload_of_all_steps_is_limited()
    {
        var limits = OpLimits.Default with { MaxOperationBytes = 10 };
        Assert.Null(Check(limits, new WriteOp(0, new byte[5]), new AppendOp(new byte[5])));
        Assert.Equal(OpStatus.TooLarge, Check(limits, new WriteOp(0, new byte[5]), new AppendOp(new byte[6]))?.Status);
    }

    [Fact]
    public void The_xattr_and_omap_limit_of_an_operation_includes_keys()
    {
        var half = new byte[ObjectLimits.MaxAttributeBytes / 2];
        Assert.Null(Check(Id, new OmapSetOp([new("a", half[200..]), new("b", half[200..])])));
        Assert.Equal(OpStatus.TooLarge, Check(Id, new OmapSetOp([new("a", half), new("b", half)]))?.Status);
        Assert.Equal(
            OpStatus.TooLarge,
            Check(Id, new OmapSetOp([new("a", half)]), new OmapSetOp([new("b", half)]))?.Status
        );
        Assert.Equal(
            OpStatus.TooLarge,
            Check(
                Id,
                [.. Enumerable.Range(0, 4).Select(static i => new SetXattrOp($"x{i}", new byte[64 << 10]))]
            )?.Status
        );

        string[] keys = [.. Enumerable.Range(0, 1024).Select(static i => $"{i:d4}{new string('é', 150)}")];
        Assert.Equal(OpStatus.TooLarge, Check(Id, new OmapRemoveKeysOp(keys))?.Status);
        Assert.Null(Check(Id, new OmapGetKeysOp(keys)));
    }

    private static OpError? Check(ObjectId? id, params ObjectOp[] steps) =>
        OpValidator.Validate(new OsdOp(new RequestId(1, 1), TestPg, id, new Epoch(1), steps), OpLimits.Default);

    private static OpError? Check(OpLimits limits, params ObjectOp[] steps) =>
        OpValidator.Validate(new OsdOp(new RequestId(1, 1), TestPg, Id, new Epoch(1), steps), limits);
}
