namespace Cairn.Backups.Format;

/// <summary>The objects that store one segment of a backup: an entry of the manifest.</summary>
/// <param name="Owner">The backup that wrote the index.</param>
internal sealed record SegmentObjects(long Number, string Owner, (string Owner, int Number)[] Packs)
{
    public static SegmentObjects From(long number, string owner, SegmentIndex index) =>
        new(number, owner, [.. index.Packs.Select(static pack => (pack.Owner, pack.Number))]);

    public static Manifest Encode(IEnumerable<SegmentObjects> segments)
    {
        OrderedDictionary<string, uint> owners = [];
        uint GetPosition(string owner) =>
            owners.TryAdd(owner, (uint)owners.Count) ? (uint)owners.Count - 1 : owners[owner];
        Manifest manifest = new();
        manifest.Segments.AddRange(
            segments
                .Where(static s => s.Packs.Length > 0)
                .OrderBy(static s => s.Number)
                .Select(s => new Manifest.Types.Segment
                {
                    Number = s.Number,
                    Owner = GetPosition(s.Owner),
                    Packs =
                    {
                        s.Packs.Select(pack =>
                            (GetPosition(pack.Owner) * SegmentMap.PacksPerBackup) + (uint)pack.Number
                        ),
                    },
                })
        );
        manifest.Owners.AddRange(owners.Keys);
        return manifest;
    }

    public static bool IsValid(Manifest manifest) =>
        manifest.Segments.All(s =>
            s.Number is >= 0 and < long.MaxValue / SegmentMap.Bytes
            && s.Owner < manifest.Owners.Count
            && s.Packs.All(pack => pack / SegmentMap.PacksPerBackup < manifest.Owners.Count)
        )
        && manifest.Segments.Zip(manifest.Segments.Skip(1)).All(static pair => pair.First.Number < pair.Second.Number);

    public static IEnumerable<SegmentObjects> Decode(Manifest manifest) =>
        manifest.Segments.Select(s => new SegmentObjects(
            s.Number,
            manifest.Owners[(int)s.Owner],
            [
                .. s.Packs.Select(p =>
                    (manifest.Owners[(int)(p / SegmentMap.PacksPerBackup)], (int)(p % SegmentMap.PacksPerBackup))
                ),
            ]
        ));
}
