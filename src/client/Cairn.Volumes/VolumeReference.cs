using Cairn.Maps.Volumes;

namespace Cairn.Volumes;

/// <summary>
/// Identifies a volume within its pool, by name or by ID. A name is resolved once, by the monitors. To apply several
/// calls to the same volume even if it is renamed in between, pass its <see cref="VolumeInfo"/>.
/// </summary>
public readonly record struct VolumeReference
{
    private readonly string? _name;
    private readonly string? _id;

    private VolumeReference(string? name, string? id)
    {
        _name = name;
        _id = id;
    }

    /// <inheritdoc cref="FromName"/>
    public static implicit operator VolumeReference(string name) => FromName(name);

    /// <summary>Refers to a volume by its ID.</summary>
    public static implicit operator VolumeReference(VolumeInfo volume) => new(volume.Name, volume.Id);

    /// <summary>Refers to whichever volume has this name.</summary>
    public static VolumeReference FromName(string name) => new(name, null);

    /// <summary>Refers to the volume with this <see cref="VolumeInfo.Id"/>.</summary>
    public static VolumeReference FromId(string id) => new(null, id);

    /// <summary>Returns the name or, if that is unknown, the ID.</summary>
    public override string ToString() => _name ?? _id ?? "";

    internal VolumeTarget ToTarget(long pool) =>
        new()
        {
            Pool = pool,
            Id = _id ?? "",
            Name = _name ?? "",
        };
}
