using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Ops;
using static Cairn.Pg.Tests.Ops.OpFixture;

namespace Cairn.Pg.Tests.Ops;

public sealed class AttributeStepTests
{
    private readonly OpFixture _pg = new();

    [Fact]
    public void Setting_an_xattr_creates_the_object()
    {
        Assert.True(_pg.Run(new SetXattrOp("a", Bytes("1"))).After.HasValue);
        Assert.Equal("", _pg.ReadData());
    }

    [Fact]
    public void Xattrs_set_and_removed_in_one_operation_are_visible_to_later_steps()
    {
        _pg.MustRun(new SetXattrOp("b", Bytes("2")), new SetXattrOp("c", Bytes("3")));
        StepResult result = _pg.MustRun(new SetXattrOp("a", Bytes("1")), new RemoveXattrOp("c"), new GetXattrsOp())[2];
        Assert.Equal(["a", "b"], result.Values.Select(v => v.Key));
        Assert.Equal(OpStatus.NoData, _pg.Run(new GetXattrOp("c")).Status);
        Assert.Equal(OpStatus.NoData, _pg.Run(new RemoveXattrOp("a"), new GetXattrOp("a")).Status);
    }

    [Fact]
    public void The_total_size_of_the_xattrs_of_an_object_is_limited()
    {
        for (int i = 0; i < 3; i++)
        {
            _pg.MustRun(new SetXattrOp($"x{i}", new byte[64 << 10]));
        }

        Assert.Equal(OpStatus.TooLarge, _pg.Run(new SetXattrOp("x3", new byte[64 << 10])).Status);
        _pg.MustRun(new SetXattrOp("x2", new byte[64 << 10]));
        _pg.MustRun(new RemoveXattrOp("x0"), new SetXattrOp("x3", new byte[64 << 10]));
        Assert.Equal(["x1", "x2", "x3"], _pg.MustRun(new GetXattrsOp())[0].Values.Select(static v => v.Key));
    }

    [Fact]
    public void Gets_and_removes_fail_if_the_object_does_not_exist()
    {
        ObjectOp[] steps =
        [
            new ReadOp(0, 0),
            new StatOp(),
            new GetXattrOp("a"),
            new GetXattrsOp(),
            new OmapGetKeysOp(["a"]),
            new OmapGetRangeOp(null, 1),
            new AssertExistsOp(),
            new RemoveOp(),
            new RemoveXattrOp("a"),
            new OmapRemoveKeysOp(["a"]),
            new OmapClearOp(),
            new OmapCompareOp("a", Comparison.Equal, default),
            new CompareXattrOp("a", Comparison.Equal, default),
        ];
        Assert.All(steps, step => Assert.Equal(OpStatus.NotFound, _pg.Run(step).Status));
    }

    [Fact]
    public void Removing_a_nonexistent_xattr_succeeds() =>
        _pg.MustRun(new WriteFullOp(default), new RemoveXattrOp("a"));

    [Fact]
    public void An_exclusive_create_fails_if_the_object_exists()
    {
        _pg.MustRun(new CreateOp(Exclusive: true));
        Assert.Equal(OpStatus.Exists, _pg.Run(new CreateOp(Exclusive: true)).Status);
        Assert.False(_pg.Run(new CreateOp(Exclusive: false)).Mutated);
    }

    [Fact]
    public void Omap_keys_are_returned_in_byte_order_one_page_at_a_time()
    {
        _pg.MustRun(
            new OmapSetOp([
                new("b", Bytes("2")),
                new("\uFFFD", Bytes("4")),
                new("a", Bytes("1")),
                new("\U00010000", Bytes("5")),
                new("c", Bytes("3")),
            ])
        );
        StepResult first = _pg.MustRun(new OmapGetRangeOp(null, 2))[0];
        Assert.Equal(["a", "b"], first.Values.Select(v => v.Key));
        Assert.True(first.More);
        StepResult rest = _pg.MustRun(new OmapGetRangeOp("b", 3))[0];
        Assert.Equal(["c", "\uFFFD", "\U00010000"], rest.Values.Select(v => v.Key));
        Assert.False(rest.More);
    }

    [Fact]
    public void A_page_is_limited_in_bytes_but_has_at_least_one_entry()
    {
        var pg = new OpFixture(OpLimits.Default with { MaxOmapRangeBytes = 100 });
        pg.MustRun(
            new OmapSetOp([
                new("a", new byte[200]),
                new("b", new byte[30]),
                new("c", new byte[30]),
                new("d", new byte[30]),
            ])
        );
        StepResult first = pg.MustRun(new OmapGetRangeOp(null, 10))[0];
        Assert.Equal(["a"], first.Values.Select(static v => v.Key));
        Assert.True(first.More);
        StepResult second = pg.MustRun(new OmapGetRangeOp("a", 10))[0];
        Assert.Equal(["b", "c"], second.Values.Select(static v => v.Key));
        Assert.True(second.More);
        Assert.False(pg.MustRun(new OmapGetRangeOp("c", 10))[0].More);

        // The values are read too.
        Assert.Single(pg.MustRun(new OmapGetRangeOp(null, 10) { KeysOnly = true })[0].Values);
        Assert.Equal(OpStatus.TooLarge, pg.Run(new OmapRemoveRangeOp("", null)).Status);
    }

    [Fact]
    public void The_values_that_all_steps_of_an_operation_read_are_limited()
    {
        var pg = new OpFixture(OpLimits.Default with { MaxReplyValueBytes = 10 });
        pg.MustRun(new WriteFullOp(new byte[20]), new OmapSetOp([new("k", new byte[5])]));

        pg.MustRun(new ReadOp(0, 0), new OmapGetKeysOp(["k", "k"]));
        Assert.Equal(OpStatus.TooLarge, pg.Run(new OmapGetKeysOp(["k", "k"]), new OmapGetRangeOp(null, 1)).Status);
    }

    [Fact]
    public void The_results_of_an_operation_must_fit_in_one_reply()
    {
        var pg = new OpFixture(OpLimits.Default with { MaxReplyBytes = 10, MaxReplyNamesBytes = 50 });
        pg.MustRun(
            new WriteFullOp(new byte[6]),
            new SetXattrOp("x", new byte[5]),
            new OmapSetOp([new("k", new byte[5])])
        );
        pg.MustRun(new ReadOp(0, 0), new ReadOp(2, 100));
        Assert.Equal(OpStatus.TooLarge, pg.Run(new ReadOp(0, 0), new ReadOp(1, 0)).Status);
        Assert.Empty(pg.Fetched);
        Assert.Equal(OpStatus.TooLarge, pg.Run(new ReadOp(0, 0), new GetXattrOp("x")).Status);
        Assert.Equal(
            OpStatus.TooLarge,
            pg.Run(new GetXattrsOp(), new OmapGetRangeOp(null, 1), new ReadOp(0, 1)).Status
        );
        Assert.Equal(OpStatus.TooLarge, pg.Run(new ReadOp(0, 0), new OmapGetKeysOp(["k"])).Status);
        Assert.Equal(OpStatus.TooLarge, pg.Run(new GetXattrsOp(), new GetXattrsOp(), new GetXattrsOp()).Status);
    }

    [Fact]
    public void A_page_is_full_even_if_the_operation_removed_some_of_its_entries()
    {
        _pg.MustRun(new OmapSetOp([.. Enumerable.Range(0, 10).Select(i => KeyValuePair.Create($"k{i}", Bytes("v")))]));
        StepResult page = _pg.MustRun(
            new OmapRemoveKeysOp(["k0", "k2"]),
            new OmapSetOp([new("k1a", Bytes("new"))]),
            new OmapGetRangeOp(null, 4)
        )[2];
        Assert.Equal(["k1", "k1a", "k3", "k4"], page.Values.Select(v => v.Key));
        Assert.True(page.More);
    }

    [Fact]
    public void Clearing_the_omap_hides_the_stored_keys_from_later_steps()
    {
        _pg.MustRun(new OmapSetOp([new("a", Bytes("1")), new("b", Bytes("2"))]));
        IReadOnlyList<StepResult> results = _pg.MustRun(
            new OmapClearOp(),
            new OmapSetOp([new("b", Bytes("3"))]),
            new OmapGetKeysOp(["a", "b"])
        );
        Assert.Equal("3", Text(Assert.Single(results[2].Values).Value));
    }
}
