namespace Cairn.Maps.Namespaces;

/// <summary>A client process that is allowed to write a namespace.</summary>
/// <param name="Entity">The entity name, such as "client.host1".</param>
/// <param name="Incarnation">A random number that the process chose at startup. A restart changes it.</param>
/// <param name="Host">The host that the process reports it runs on. For display only.</param>
/// <param name="SinceUnixMs">When the process became a writer, by the monitors' wall clock. For display only.</param>
/// <param name="Since">
/// Only requests sent with a map of this epoch or later are accepted. Reacquiring a namespace therefore also fences the
/// process's own earlier requests.
/// </param>
public sealed record NamespaceWriter(string Entity, ulong Incarnation, string Host, long SinceUnixMs, Epoch Since)
{
    /// <summary>
    /// The <see cref="Since"/> of a writer that keeps the lock, but must acquire it again before it can write.
    /// </summary>
    public static Epoch Suspended { get; } = new(uint.MaxValue);

    /// <summary>For a volume, the number of the process's attachment. Otherwise 0.</summary>
    public ulong Attachment { get; init; }

    /// <summary>The guest on whose behalf the process writes, or null. The message is never modified.</summary>
    public Wire.GuestId? Guest { get; init; }

    /// <summary>In a map of release 0.1, the address of a server. Otherwise empty.</summary>
    public string Endpoint { get; init; } = "";

    /// <summary>Whether other processes are allowed to write concurrently.</summary>
    public bool IsShared { get; init; }

    /// <summary>Whether the process has a volume handle, by which the monitors know whether it is alive.</summary>
    public bool HasHandle { get; init; }

    public bool HasEndpoint(string endpoint) => endpoint.Length > 0 && Endpoint == endpoint;

    public bool Matches(string entity, ulong incarnation) => Incarnation == incarnation && Entity == entity;

    public override string ToString() =>
        Host.Length > 0 ? $"{Entity}:{Incarnation} on {Host}" : $"{Entity}:{Incarnation}";
}
