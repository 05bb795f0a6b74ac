using System.IO.Compression;
using Cairn.Crush;
using Cairn.Crush.Binary;
using Cairn.Crush.Editing;
using Cairn.Crush.Text;
using Cairn.Fuzz.Inputs;
using Cairn.Maps.Codecs;
using Google.Protobuf;

namespace Cairn.Fuzz.Targets;

/// <summary>
/// CRUSH maps in their three formats. A map that is accepted can be written, read back, mapped and edited.
/// </summary>
internal sealed class CrushTarget : FuzzTarget
{
    private const int NumRep = 3;
    private const int Inputs = 4;
    private const int RulesMax = 4;
    private const int MaxQuickCount = 100;

    /// <summary>The reweight of an OSD that is fully in, in 16.16 fixed point.</summary>
    private const uint FullWeight = 0x10000;

    /// <summary>Small maps of the golden data, which together use every part of the formats.</summary>
    private static readonly string[] SeedMaps =
    [
        "auto-ids",
        "bucket-list-3",
        "bucket-straw-3",
        "bucket-tree-3",
        "bucket-uniform-3",
        "choose-args-idsonly",
        "classes-three-roots",
        "fuzz-003",
        "fuzz-006",
        "fuzz-010",
        "quirks",
        "tiny",
    ];

    private enum MapFormat
    {
        Text,
        Compiled,
        Wire,
    }

    public override string Name => "crush";

    public override string[] KeywordNamespaces => ["Cairn.Crush.Text"];

    /// <summary>Tables are indexed by the IDs of devices and buckets, and the checks build several maps.</summary>
    protected override long MaxAllocatedBytes => 256 << 20;

    public override IEnumerable<byte[]> CreateSeeds()
    {
        using ZipArchive vectors = new(typeof(CrushTarget).Assembly.GetManifestResourceStream("crush-vectors.zip")!);
        foreach (string name in SeedMaps)
        {
            using StreamReader reader = new(vectors.GetEntry($"maps/{name}.crush")!.Open());
            string text = reader.ReadToEnd();
            CrushMap map = CrushText.Read(text);
            Maps.Wire.CrushMap wire = Maps.Wire.CrushMap.Parser.ParseFrom(CrushCodec.Encode(map));

            yield return new InputWriter().AddChoice(MapFormat.Text).AddText(text).ToArray();
            yield return new InputWriter().AddChoice(MapFormat.Compiled).AddRest(CrushBinary.Write(map)).ToArray();
            yield return new InputWriter().AddChoice(MapFormat.Wire).AddMessage(wire).ToArray();
        }
    }

    protected override bool Parse(InputReader input)
    {
        MapFormat form = input.ReadChoice<MapFormat>();
        CrushMap? map = Read(form, input);
        if (map is null)
        {
            return false;
        }

        Exercise(form, map);
        return true;
    }

    private static CrushMap? Read(MapFormat form, InputReader input)
    {
        try
        {
            switch (form)
            {
                case MapFormat.Text:
                    CrushMap map = CrushText.Read(input.ReadText());
                    map.Validate();
                    return map;
                case MapFormat.Compiled:
                    return CrushBinary.Read(input.ReadRest());
                default:
                    return CrushCodec.Decode(input.ReadMessage<Maps.Wire.CrushMap>().ToByteString());
            }
        }
        catch (Exception refusal) when (refusal is CrushTextException or CrushException or MapFormatException)
        {
            Require(refusal.Message.Length > 0, "the error has no message");
            return null;
        }
    }

    private static void Exercise(MapFormat form, CrushMap map)
    {
        string text = CrushText.Write(map);
        if (form == MapFormat.Text && !HasDuplicateTypeNames(map))
        {
            CheckTextRoundTrip(map, text);
        }

        Require(
            CrushCodec.Decode(ByteString.CopyFrom(CrushCodec.Encode(map).Span)).Equals(map),
            "the map does not round-trip through the wire format"
        );
        CheckBinaryRoundTrip(form, map);
        foreach (CrushRule rule in map.Rules.Values.Where(rule => IsQuick(map.Tunables, rule)).Take(RulesMax))
        {
            CheckMappings(map, rule.Id);
        }

        CheckEdits(map);
    }

    /// <summary>
    /// A rule with huge counts runs until the mapper's work limit, which is slow enough to take most of the fuzzer's
    /// time. The monitors refuse such rules.
    /// </summary>
    public static bool IsQuick(CrushTunables tunables, CrushRule rule)
    {
        IEnumerable<int> counts = rule
            .Steps.Where(static step => step.Op != CrushOp.Take)
            .Select(static step => step.Arg1);
        int[] tries = [tunables.ChooseTotalTries, tunables.ChooseLocalTries, tunables.ChooseLocalFallbackTries];
        return counts.Concat(tries).All(static count => count is >= -MaxQuickCount and <= MaxQuickCount);
    }

    // If a text omits type 0, it is "osd", as in Ceph, even if another type has that name. The written map is then
    // rejected.
    private static bool HasDuplicateTypeNames(CrushMap map) => map.Types.Values.Distinct().Count() < map.Types.Count;

    private static void CheckTextRoundTrip(CrushMap map, string text)
    {
        CrushMap again = CrushText.Read(text);
        if (!again.Classes.SequenceEqual(map.Classes))
        {
            // Classes are numbered in the order in which devices use them, and devices are written in id order, as in
            // Ceph. After one more round trip the numbering is stable.
            text = CrushText.Write(again);
            map = again;
            again = CrushText.Read(text);
        }

        Require(again.Equals(map), "the map does not round-trip through text");
        Require(CrushText.Write(again) == text, "the text differs when it is written a second time");
    }

    // The compiled format has narrower fields than a map may need, but a map that was read from it always fits.
    private static void CheckBinaryRoundTrip(MapFormat form, CrushMap map)
    {
        try
        {
            byte[] compiled = CrushBinary.Write(map);
            if (form == MapFormat.Compiled)
            {
                Require(
                    CrushBinary.Read(compiled).Equals(map),
                    "the map does not round-trip through the compiled format"
                );
            }
        }
        catch (CrushException refusal)
        {
            Require(
                form != MapFormat.Compiled,
                $"a map read from the compiled format cannot be compiled again: {refusal.Message}"
            );
        }
    }

    private static void CheckMappings(CrushMap map, int rule)
    {
        var weights = new uint[Math.Min(map.Mapper.MaxDevices, 4096)];
        Array.Fill(weights, FullWeight);
        uint[] inputs = [.. Enumerable.Range(0, Inputs).Select(x => (uint)x * 0x9e3779b9)];
        var many = new int[Inputs * NumRep];
        var counts = new int[Inputs];
        var one = new int[NumRep];
        map.Mapper.MapMany(rule, inputs, NumRep, many, counts, weights);
        for (int i = 0; i < Inputs; i++)
        {
            int count = map.Mapper.Map(rule, inputs[i], one, weights);
            Require(count is >= 0 and <= NumRep, $"rule {rule} filled {count} of {NumRep} positions");
            Require(
                count == counts[i],
                $"rule {rule} fills {count} positions individually, but {counts[i]} in a batch"
            );
            Require(
                one.AsSpan(0, count).SequenceEqual(many.AsSpan(i * NumRep, count)),
                $"rule {rule} maps differently in a batch than individually"
            );
        }
    }

    private static void CheckEdits(CrushMap map)
    {
        try
        {
            var editor = new CrushEditor(map);
            if (!map.Devices.IsEmpty)
            {
                CrushDevice device = map.Devices.Values.First();
                editor.Reweight(device.Name, 0x28000);
                editor.Classes.Remove(device.Id);
                editor.ReweightAll();
            }

            editor.ToMap().Validate();
        }
        catch (CrushException refusal)
        {
            Require(refusal.Message.Length > 0, "the error has no message");
        }
    }
}
