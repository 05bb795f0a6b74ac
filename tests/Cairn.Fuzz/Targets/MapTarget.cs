using Cairn.Fuzz.Inputs;
using Cairn.Maps;
using Cairn.Maps.Codecs;
using Cairn.Maps.History;
using Google.Protobuf;
using OsdMapDelta = Cairn.Maps.Wire.OsdMapDelta;
using OsdMapFull = Cairn.Maps.Wire.OsdMapFull;

namespace Cairn.Fuzz.Targets;

/// <summary>
/// Full maps and incrementals. A map that is accepted survives being encoded again, and can place objects.
/// </summary>
internal sealed class MapTarget : FuzzTarget
{
    private const uint MappedPgsPerPool = 4;

    private enum Kind
    {
        Full,
        Incremental,
    }

    public override string Name => "maps";

    protected override long MaxAllocatedBytes => 256 << 20;

    public static void CheckIsUsable(OsdMap map)
    {
        CheckRoundTrip(map);
        PlaceObjects(map);
    }

    /// <summary>
    /// Checks that a subscriber can follow from one map to the next. Applying verifies the result's CRC.
    /// </summary>
    public static void CheckIncremental(OsdMap previous, OsdMap next)
    {
        ReadOnlyMemory<byte> encoded = OsdMapIncremental.FromDiff(previous, next).Encode();
        previous.Apply(OsdMapIncremental.Decode(encoded.Span));
    }

    /// <summary>Returns the recorded maps and incrementals that are the first to use one of their fields.</summary>
    public override IEnumerable<byte[]> CreateSeeds()
    {
        HashSet<uint> usedFields = [];
        foreach ((int position, RecordedStep step) in RecordedLog.Steps.Index())
        {
            OsdMap before = step.Before.Map!;
            OsdMap after = step.After.Map!;
            if (after.Epoch == before.Epoch)
            {
                continue;
            }

            OsdMapDelta delta = OsdMapIncremental.FromDiff(before, after).Wire;
            int knownCount = usedFields.Count;
            usedFields.UnionWith(GetUsedFields(delta));
            if (usedFields.Count == knownCount)
            {
                continue;
            }

            yield return new InputWriter().AddChoice(Kind.Incremental).AddUInt16(position).AddMessage(delta).ToArray();
            OsdMapFull full = OsdMapFull.Parser.ParseFrom(after.Encode());
            yield return new InputWriter().AddChoice(Kind.Full).AddMessage(full).ToArray();
        }
    }

    protected override void Prepare() => _ = RecordedLog.Steps;

    protected override bool Parse(InputReader input)
    {
        OsdMap? map = Read(input);
        if (map is null)
        {
            return false;
        }

        CheckRoundTrip(map);

        // Only the monitors create maps, and the target "commands" places objects with every rule that they accept.
        if (map.Crush.Rules.Values.All(rule => CrushTarget.IsQuick(map.Crush.Tunables, rule)))
        {
            PlaceObjects(map);
        }

        return true;
    }

    private static void CheckRoundTrip(OsdMap map)
    {
        byte[] encoded = map.Encode();
        RequireSameEncoding("the map", encoded, OsdMap.Decode(encoded).Encode());
    }

    private static void PlaceObjects(OsdMap map)
    {
        foreach (Pool pool in map.Pools.Values)
        {
            map.MapPg(map.ObjectToPg(pool.Id, "namespace", "object"));
            for (uint seed = 0; seed < Math.Min(pool.PgNum, MappedPgsPerPool); seed++)
            {
                map.MapPg(new PgId(pool.Id, seed));
            }
        }
    }

    private static IEnumerable<uint> GetUsedFields(IMessage message)
    {
        CodedInputStream encoded = new(message.ToByteArray());
        while (!encoded.IsAtEnd)
        {
            yield return encoded.ReadTag();
            encoded.SkipLastField();
        }
    }

    private static OsdMap? Read(InputReader input)
    {
        try
        {
            if (input.ReadChoice<Kind>() == Kind.Full)
            {
                return OsdMap.Decode(MessageFormat.ReadAsProtobuf(input, OsdMapFull.Descriptor));
            }

            OsdMap previous = RecordedLog.ReadStep(input).Before.Map!;
            byte[] delta = MessageFormat.ReadAsProtobuf(input, OsdMapDelta.Descriptor);
            return previous.Apply(OsdMapIncremental.Decode(delta));
        }
        catch (Exception e) when (e is MapFormatException or OsdMapMismatchException or DivergentMapException)
        {
            return null;
        }
    }
}
