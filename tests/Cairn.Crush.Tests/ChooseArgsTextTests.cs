using Cairn.Crush.Text;

namespace Cairn.Crush.Tests;

public sealed class ChooseArgsTextTests
{
    [Fact]
    public void An_entry_with_neither_weights_nor_ids_is_dropped()
    {
        CrushMap map = ParseWithArgs("{ bucket_id -1 }");

        Assert.Empty(map.ChooseArgs[0].Buckets);
        Assert.Equal(map, CrushText.Read(CrushText.Write(map)));
    }

    [Fact]
    public void Two_entries_for_one_bucket_are_merged()
    {
        CrushMap map = ParseWithArgs("{ bucket_id -1 weight_set [ [ 1.0 2.0 ] ] } { bucket_id -1 ids [ 5 6 ] }");

        ChooseArg arg = Assert.Single(map.ChooseArgs[0].Buckets).Value;
        Assert.Equal([0x10000u, 0x20000u], Assert.Single(arg.WeightSet).AsEnumerable());
        Assert.Equal([5, 6], arg.Ids.AsEnumerable());
        Assert.Equal(map, CrushText.Read(CrushText.Write(map)));
    }

    [Fact]
    public void An_empty_weight_set_overrides_an_earlier_one_for_the_bucket() =>
        Assert.Empty(
            ParseWithArgs("{ bucket_id -1 weight_set [ [ 1.0 2.0 ] ] } { bucket_id -1 weight_set [ ] }")
                .ChooseArgs[0]
                .Buckets
        );

    [Fact]
    public void An_id_list_that_is_too_short_or_empty_is_rejected()
    {
        ErrorAssert.Is(
            ErrorCode.CrushMapInvalid,
            Assert.Throws<CrushTextException>(() => ParseWithArgs("{ bucket_id -1 ids [ 5 ] }")),
            "2",
            "1"
        );
        ErrorAssert.Is(
            ErrorCode.CrushMapInvalid,
            Assert.Throws<CrushTextException>(() => ParseWithArgs("{ bucket_id -1 ids [ ] }")),
            "2",
            "0"
        );
    }

    private static CrushMap ParseWithArgs(string entries) =>
        CrushText.Read(
            $$"""
            device 0 osd.0
            device 1 osd.1
            type 0 osd
            type 1 root
            root default {
                id -1
                alg straw2
                hash 0
                item osd.0 weight 1.0
                item osd.1 weight 1.0
            }
            choose_args 0 { {{entries}} }
            """
        );
}
