using Cairn.Common;

namespace Cairn.Backups.Format;

/// <summary>The objects that store one segment of a backup: an entry of the manifest.</summary>
/// <remarks>
/// A manifest lists the name of each owner once, and refers to it by its position. It stores a pack as one number:
/// <see cref="SegmentMap.PacksPerBackup"/> times the position of its owner, plus the pack's number.
/// </remarks>
/// <param name="Owner">The backup that wrote the index.</param>
internal sealed record SegmentObjects(long Number, string Owner, SegmentObjects.PackId[] Packs)
{
    /// <summary>The offset of a segment with a lower number fits in a long.</summary>
    private const long NumberLimit = long.MaxValue / SegmentMap.Bytes;

    public static SegmentObjects From(long number, string owner, SegmentIndex index) =>
        new(number, owner, [.. index.Packs.Select(static pack => new PackId(pack.Owner, pack.Number))]);

    /// <summary>Returns the manifest of some segments. Those without packs read as zeros, and are omitted.</summary>
    /// <remarks>The owner of a segment's index or of a pack is the backup that wrote it.</remarks>
    public static Manifest Encode(IEnumerable<SegmentObjects> segments)
    {
        Manifest manifest = new();

        // The manifest lists the name of each owner once, and refers to it by its position in that list.
        Dictionary<string, uint> ownerPositions = [];
        IEnumerable<SegmentObjects> withData = segments.Where(static segment => segment.Packs.Length > 0);
        foreach (SegmentObjects segment in withData.OrderBy(static segment => segment.Number))
        {
            Invariant.Require(
                manifest.Segments.Count == 0 || manifest.Segments[^1].Number != segment.Number,
                $"a manifest would list segment {segment.Number} twice"
            );

            uint indexOwner = GetOrAddOwner(manifest, ownerPositions, segment.Owner);
            Manifest.Types.Segment encoded = new() { Number = segment.Number, Owner = indexOwner };
            foreach (PackId pack in segment.Packs)
            {
                Invariant.Require(
                    pack.Number is >= 0 and < SegmentMap.PacksPerBackup,
                    $"a manifest cannot encode pack {pack.Number} of segment {segment.Number}"
                );

                // A pack is stored as one number, which combines the position of its owner with its own number.
                uint packOwner = GetOrAddOwner(manifest, ownerPositions, pack.Owner);
                encoded.Packs.Add((packOwner * SegmentMap.PacksPerBackup) + (uint)pack.Number);
            }

            manifest.Segments.Add(encoded);
        }

        return manifest;
    }

    /// <summary>Returns the position of an owner in the manifest's list of owners, and adds it if it is new.</summary>
    private static uint GetOrAddOwner(Manifest manifest, Dictionary<string, uint> ownerPositions, string owner)
    {
        if (!ownerPositions.TryGetValue(owner, out uint position))
        {
            position = (uint)manifest.Owners.Count;
            ownerPositions.Add(owner, position);
            manifest.Owners.Add(owner);
        }

        return position;
    }

    /// <summary>
    /// Returns whether the segments of a manifest from a target ascend, and refer only to listed owners.
    /// </summary>
    public static bool IsValid(Manifest manifest)
    {
        long previousNumber = -1;
        foreach (Manifest.Types.Segment segment in manifest.Segments)
        {
            bool hasValidNumber = segment.Number > previousNumber && segment.Number < NumberLimit;
            if (!hasValidNumber || !HasValidOwners(segment, manifest.Owners.Count))
            {
                return false;
            }

            previousNumber = segment.Number;
        }

        return true;
    }

    /// <param name="manifest">Must be valid.</param>
    public static IEnumerable<SegmentObjects> Decode(Manifest manifest)
    {
        foreach (Manifest.Types.Segment segment in manifest.Segments)
        {
            PackId[] packs = [.. segment.Packs.Select(pack => DecodePack(manifest, pack))];
            yield return new SegmentObjects(segment.Number, manifest.Owners[(int)segment.Owner], packs);
        }
    }

    private static bool HasValidOwners(Manifest.Types.Segment segment, int ownerCount) =>
        segment.Owner < ownerCount && segment.Packs.All(pack => pack / SegmentMap.PacksPerBackup < ownerCount);

    private static PackId DecodePack(Manifest manifest, uint encoded)
    {
        int ownerPosition = (int)(encoded / SegmentMap.PacksPerBackup);
        int number = (int)(encoded % SegmentMap.PacksPerBackup);
        return new PackId(manifest.Owners[ownerPosition], number);
    }

    /// <summary>Identifies a pack of a segment by the backup that wrote it, and by its number in that backup.</summary>
    public readonly record struct PackId(string Owner, int Number);
}
