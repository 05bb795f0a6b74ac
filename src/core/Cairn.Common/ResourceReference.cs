namespace Cairn.Common;

/// <summary>
/// Names something whose name can be reused, such as a pool, a client or an S3 user. A reference that comes from a
/// lookup also has the identity that the name had then. The owner of the resource compares that in the same step in
/// which it makes a change, so the change never reaches a successor with the same name.
/// </summary>
/// <param name="Name">The name.</param>
/// <param name="Identity">An opaque value, or null for whatever has the name when the change is made.</param>
public readonly record struct ResourceReference(string Name, string? Identity)
{
    /// <inheritdoc cref="FromName"/>
    public static implicit operator ResourceReference(string name) => FromName(name);

    /// <summary>Refers to whatever has this name when the change is made.</summary>
    public static ResourceReference FromName(string name) => new(name, Identity: null);

    /// <summary>Whether this refers to the resource that has the name now, given that resource's identity.</summary>
    public bool RefersTo(string currentIdentity) => Identity is null || Identity == currentIdentity;

    /// <summary>Returns the name.</summary>
    public override string ToString() => Name;
}
