using Cairn.Crush;
using Cairn.Maps;

namespace Cairn.Monitor.State.Commands;

/// <summary>
/// Bounds the CRUSH map. Every daemon and client holds it, and the monitors retain a copy for each recent edit. One limit
/// covers buckets, rules, classes and weight sets, because their sizes multiply: each class has a shadow of each bucket.
/// </summary>
internal static class CrushSizeLimit
{
    /// <summary>Enough for thousands of buckets and rules before the first OSD is added.</summary>
    private const long BaseBytes = 256 << 10;

    /// <summary>A device takes about 50 bytes, and more with each weight set.</summary>
    private const long BytesPerDevice = 2 << 10;

    /// <summary>The size of a bucket, rule, device, class or type, without its name and its lists.</summary>
    private const int RecordBytes = 24;

    private const int ItemBytes = 8;
    private const int StepBytes = 12;

    /// <summary>Requires that a map is within the limit, or does not exceed the one that it replaces.</summary>
    /// <exception cref="CrushException">The map has grown beyond the limit.</exception>
    public static void Require(CrushMap before, CrushMap after)
    {
        long limit = BaseBytes + (BytesPerDevice * after.Devices.Count);
        long bytes = EstimateBytes(after);
        if (bytes <= limit || bytes <= EstimateBytes(before))
        {
            return;
        }

        throw new CrushException(
            ErrorCode.CrushMapTooComplex,
            $"the CRUSH map would take {bytes >> 10} KiB, but the limit for {after.Devices.Count} devices is "
                + $"{limit >> 10} KiB; remove unused buckets, rules, device classes or weight sets"
        );
    }

    private static long EstimateBytes(CrushMap map)
    {
        long bytes = map.Buckets.Values.Sum(static b => GetRecordBytes(b.Name) + (ItemBytes * b.Items.Length));
        bytes += map.Rules.Values.Sum(static rule => GetRecordBytes(rule.Name) + (StepBytes * rule.Steps.Length));
        bytes += map.Devices.Values.Sum(static device => GetRecordBytes(device.Name));
        bytes += map.Classes.Values.Sum(GetRecordBytes);
        bytes += map.Types.Values.Sum(GetRecordBytes);
        bytes += map.ChooseArgs.Values.Sum(static set => RecordBytes + set.Buckets.Values.Sum(GetWeightBytes));
        return bytes;
    }

    private static long GetRecordBytes(string name) => RecordBytes + name.Length;

    private static long GetWeightBytes(ChooseArg bucket)
    {
        // Each list of weights also stores its length.
        long values = bucket.Ids.Length + bucket.WeightSet.Sum(static weights => weights.Length + 1L);
        return ItemBytes + (sizeof(uint) * values);
    }
}
