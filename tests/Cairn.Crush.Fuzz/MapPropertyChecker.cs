using System.Text;
using Cairn.Crush.Binary;
using Cairn.Crush.Editing;
using Cairn.Crush.Text;
using Cairn.Maps.Codecs;
using Google.Protobuf;

namespace Cairn.Crush.Fuzz;

/// <summary>
/// Checks that any input is either rejected with a message, or is a map that can be written, read back, mapped and
/// edited.
/// </summary>
public static class MapPropertyChecker
{
    private const int NumRep = 3;
    private const int Inputs = 4;
    private const int RulesMax = 4;
    private const long AllocatedMax = 256 << 20;

    /// <summary>The reweight of an OSD that is fully in, in 16.16 fixed point.</summary>
    private const uint FullWeight = 0x10000;

    /// <returns>Whether the input was accepted as a map.</returns>
    /// <exception cref="FuzzFailureException">A property was violated.</exception>
    public static bool Run(MapFormat form, byte[] bytes)
    {
        long before = GC.GetAllocatedBytesForCurrentThread();
        CrushMap? map = Read(form, bytes);
        if (map is not null)
        {
            Exercise(form, map);
        }

        long allocated = GC.GetAllocatedBytesForCurrentThread() - before;
        Require(allocated <= AllocatedMax, $"{bytes.Length} bytes of input allocated {allocated >> 20} MiB");
        return map is not null;
    }

    private static CrushMap? Read(MapFormat form, byte[] bytes)
    {
        try
        {
            switch (form)
            {
                case MapFormat.Text:
                    CrushMap map = CrushText.Read(Encoding.UTF8.GetString(bytes));
                    map.Validate();
                    return map;
                case MapFormat.Compiled:
                    return CrushBinary.Read(bytes);
                default:
                    return CrushCodec.Decode(ByteString.CopyFrom(bytes));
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
        foreach (CrushRule rule in map.Rules.Values.Take(RulesMax))
        {
            CheckMappings(map, rule.Id);
        }

        CheckEdits(map);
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

    private static void Require(bool condition, string problem)
    {
        if (!condition)
        {
            throw new FuzzFailureException(problem);
        }
    }
}
