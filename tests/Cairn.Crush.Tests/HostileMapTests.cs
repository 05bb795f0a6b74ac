using System.Text;
using Cairn.Crush.Editing;
using Cairn.Crush.Text;

namespace Cairn.Crush.Tests;

/// <summary>Tests with malicious map texts.</summary>
public sealed class HostileMapTests
{
    [Fact]
    public void Forty_levels_that_each_contain_the_next_twice_are_rejected()
    {
        var text = new StringBuilder(
            "device 0 osd.0 class ssd\ntype 0 osd\ntype 1 box\nbox b0 {\n alg straw2\n hash 0\n item osd.0 weight 1.0\n}\n"
        );
        for (int i = 1; i <= 40; i++)
        {
            text.Append(
                $"box b{i} {{\n alg straw2\n hash 0\n item b{i - 1} weight 1.0\n item b{i - 1} weight 1.0\n}}\n"
            );
        }

        ErrorAssert.Is(
            ErrorCode.CrushMapTooComplex,
            Assert.Throws<CrushTextException>(() => CrushText.Read(text.ToString())),
            $"{CrushMap.PathLimit}"
        );
    }

    [Fact]
    public void A_hundred_thousand_levels_are_rejected()
    {
        var text = new StringBuilder(
            "device 0 osd.0 class ssd\ntype 0 osd\ntype 1 box\nbox b0 {\n alg straw2\n hash 0\n item osd.0 weight 1.0\n}\n"
        );
        for (int i = 1; i <= 100_000; i++)
        {
            text.Append($"box b{i} {{\n alg straw2\n hash 0\n item b{i - 1} weight 1.0\n}}\n");
        }

        ErrorAssert.Is(
            ErrorCode.CrushMapTooComplex,
            Assert.Throws<CrushTextException>(() => CrushText.Read(text.ToString())),
            $"{CrushMap.LevelLimit}"
        );
    }

    [Theory]
    [InlineData("firstn 0", "set_choose_tries 2000000000")]
    [InlineData("indep 0", "set_choose_tries 2000000000")]
    [InlineData("firstn 2000000000", "set_choose_tries 1000000")]
    [InlineData("indep 2000000000", "set_choose_tries 1000000")]
    [Soak]
    public void A_rule_with_billions_of_tries_terminates(string count, string tries)
    {
        CrushMap map = CrushText.Read(
            $$"""
            tunable choose_local_tries 0
            tunable choose_local_fallback_tries 0
            tunable choose_total_tries 2000000000
            device 0 osd.0
            type 0 osd
            type 1 host
            type 2 root
            host a {
              alg straw2
              hash 0
              item osd.0 weight 1.0
            }
            root default {
              alg straw2
              hash 0
              item a weight 1.0
            }
            rule r {
              id 0
              type replicated
              min_size 1
              max_size 10
              step {{tries}}
              step take default
              step chooseleaf {{count}} type host
              step emit
            }
            """
        );
        int[] results = new int[6];
        int[] counts = new int[2];
        map.Mapper.MapMany(0, [1, 2], 3, results, counts, [0x10000]);
        Assert.Contains(0, results);
        Assert.Equal(counts[0], map.Mapper.Map(0, 1, results.AsSpan(0, 3), [0x10000]));
    }

    [Theory]
    [InlineData(3, -1)]
    [InlineData(5, -7)]
    public void A_tree_bucket_with_zero_total_weight_returns_only_its_own_items(int items, int id)
    {
        StringBuilder text = new("type 0 osd\ntype 1 root\n");
        for (int i = 0; i < items; i++)
        {
            text.Insert(0, $"device {i} osd.{i}\n");
        }

        text.Append($"root default {{\n id {id}\n alg tree\n hash 0\n");
        for (int i = 0; i < items; i++)
        {
            text.Append($" item osd.{i} weight 0.0\n");
        }

        text.Append(
            "}\nrule r {\n id 0\n type replicated\n min_size 1\n max_size 10\n step take default\n step choose firstn 0 type osd\n step "
                + "emit\n}\n"
        );
        CrushMap map = CrushText.Read(text.ToString());
        int[] result = new int[1];
        for (uint x = 0; x < 50; x++)
        {
            int count = map.Mapper.Map(0, x, result, [.. Enumerable.Repeat(0x10000u, items)]);
            Assert.True(count == 0 || result[0] < items);
        }
    }

    [Fact]
    public void Classes_and_buckets_that_would_need_millions_of_shadow_buckets_are_rejected()
    {
        StringBuilder text = new();
        for (int i = 0; i < 2000; i++)
        {
            text.Append($"device {i} osd.{i} class c{i}\n");
        }

        text.Append("type 0 osd\ntype 1 host\n");
        for (int i = 0; i < 2000; i++)
        {
            text.Append($"host h{i} {{\n alg straw2\n hash 0\n}}\n");
        }

        ErrorAssert.Is(
            ErrorCode.CrushMapTooComplex,
            Assert.ThrowsAny<CrushException>(() => CrushText.Read(text.ToString()))
        );
    }

    [Fact]
    public void A_bucket_that_contains_a_shadow_bucket_is_rejected()
    {
        var editor = new CrushEditor(CrushMap.CreateDefault());
        editor.SetDevice(0, 0x10000, CrushLocation.ParseAll("root=default host=a"));
        editor.Classes.Set(0, "ssd");
        editor.AddBucket("other", "root");
        CrushMap map = editor.ToMap();
        CrushBucket other = map.Tree.FindBucket("other")!;
        map = map with
        {
            Buckets = map.Buckets.SetItem(
                other.Id,
                other with
                {
                    Items = [new CrushItem(map.Tree.FindItem("a~ssd")!.Value, 0x10000)],
                }
            ),
        };
        ErrorAssert.Is(ErrorCode.CrushMapInvalid, Assert.Throws<CrushException>(map.Validate), "'other'");
    }

    [Fact]
    public void A_shadow_bucket_with_the_name_of_a_regular_bucket_is_rejected()
    {
        CrushMap map = CreateMapWithClass();
        CrushBucket shadow = map.Tree.FindBucket("default~ssd")!;
        map = map with { Buckets = map.Buckets.SetItem(shadow.Id, shadow with { Name = "other" }) };

        ErrorAssert.Is(ErrorCode.CrushMapInvalid, Assert.Throws<CrushException>(map.Validate), "'other'");
    }

    [Fact]
    public void A_shadow_bucket_cannot_be_renamed()
    {
        var editor = new CrushEditor(CreateMapWithClass());

        CrushException refusal = Assert.Throws<CrushException>(() => editor.Rename("default~ssd", "other"));

        ErrorAssert.Is(ErrorCode.InvalidArgument, refusal, "shadow bucket");
    }

    private static CrushMap CreateMapWithClass()
    {
        var editor = new CrushEditor(CrushMap.CreateDefault());
        editor.SetDevice(0, 0x10000, CrushLocation.ParseAll("root=default host=a"));
        editor.Classes.Set(0, "ssd");
        return editor.ToMap();
    }
}
