using System.Collections.Immutable;
using Cairn.Maps.Namespaces;

namespace Cairn.Maps.Volumes;

/// <summary>
/// The most recent changes that readers of a volume must learn about, such as its removal or a restore. Every read
/// carries the epoch in which the monitors last confirmed its handle, and OSDs reject it if the volume has been fenced
/// since. A stale handle therefore never reads a missing object as zeros, and the map needs no entry for each volume or
/// for each reader.
/// </summary>
/// <param name="Floor">
/// The fences up to this epoch have been dropped, so an older read of any volume is rejected.
/// </param>
/// <param name="Entries">Oldest first.</param>
public sealed record VolumeFences(Epoch Floor, ImmutableArray<(Epoch Epoch, NamespaceId Id)> Entries)
{
    /// <summary>
    /// Handles are confirmed every two seconds, so the floor rarely overtakes one. That would only cost a round trip.
    /// </summary>
    private const int MaxEntries = 256;

    public static VolumeFences Empty { get; } = new(Epoch.None, []);

    /// <summary>No read that started in this epoch or later is fenced.</summary>
    public Epoch Newest => Entries.IsEmpty ? Floor : Entries[^1].Epoch;

    public bool IsFenced(long pool, string ns, Epoch startedIn) =>
        VolumeNamespace.IsVolume(ns)
        && (startedIn < Floor || Entries.Any(e => e.Epoch > startedIn && e.Id.Pool == pool && e.Id.Name == ns));

    public VolumeFences Add(Epoch epoch, NamespaceId id)
    {
        Epoch floor = Entries.Length >= MaxEntries ? Entries[0].Epoch : Floor;
        return new VolumeFences(floor, [.. Entries.Append((Epoch: epoch, Id: id)).Where(e => e.Epoch > floor)]);
    }

    /// <summary>Applies the field of an incremental, or decodes that of a full map.</summary>
    internal static VolumeFences? Apply(VolumeFences? old, Wire.VolumeFenceList? wire) =>
        wire is null
            ? old
            : new VolumeFences(
                new Epoch(wire.Floor),
                [
                    .. (old ?? Empty).Entries.Where(e => e.Epoch.Value > wire.Floor),
                    .. wire.Fences.Select(static f => (new Epoch(f.Epoch), new NamespaceId(f.Pool, f.Name))),
                ]
            );

    /// <summary>Encodes the floor and the entries that are newer than an epoch.</summary>
    internal Wire.VolumeFenceList ToWire(Epoch after) =>
        new()
        {
            Floor = Floor.Value,
            Fences =
            {
                Entries
                    .Where(e => e.Epoch > after)
                    .Select(static e => new Wire.VolumeFence
                    {
                        Epoch = e.Epoch.Value,
                        Pool = e.Id.Pool,
                        Name = e.Id.Name,
                    }),
            },
        };
}
