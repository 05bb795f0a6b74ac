namespace Cairn.Objects.Operations;

/// <summary>The properties of a kind of step that code other than its executor needs to know.</summary>
[Flags]
public enum StepTraits
{
    /// <summary>The step only checks a condition.</summary>
    None = 0,

    /// <summary>The step may modify the object.</summary>
    Writes = 1,

    /// <summary>
    /// The step returns a result. For a resent write, the PG log has the results only if they are small.
    /// </summary>
    ReturnsResult = 2,

    /// <summary>
    /// The step uses the object's data or size. On a striped object, it would see only the first stripe unit.
    /// </summary>
    UsesData = 4,

    /// <summary>The step needs no space, so a full cluster still allows it.</summary>
    FreesSpace = 8,

    /// <summary>The step takes almost no space and is needed to free some, so a full cluster allows it too.</summary>
    EnablesReclaim = 32,

    /// <summary>The step applies to a PG. Its operation has no target object and no other steps.</summary>
    TargetsPg = 16,

    /// <summary>The step concerns locks, watches or the clock by which they expire.</summary>
    UsesLeases = 64,

    /// <summary>The step must be the only one of its operation, and cannot be applied to a snapshot.</summary>
    Standalone = 128,

    /// <summary>The step keeps a lease alive, so it must not wait in the client for other operations.</summary>
    KeepsAlive = 256,

    /// <summary>The reply waits for other clients, which is not a sign of a slow OSD.</summary>
    WaitsForClients = 512,
}
