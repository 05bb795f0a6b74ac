namespace Cairn.Maps.Namespaces;

/// <summary>A client's process that may write a namespace.</summary>
/// <param name="Entity">"client.host1".</param>
/// <param name="Incarnation">The number that the process drew at its start: after a restart it is another one.</param>
/// <param name="Host">Where it runs, as it said itself: for people.</param>
/// <param name="SinceUnixMs">By the monitors' wall clock: for people.</param>
/// <param name="Since">
/// Only what it sent by maps from this epoch on counts. So a process that takes a namespace again is rid of what it had sent before, too.
/// </param>
public sealed record NamespaceWriter(string Entity, ulong Incarnation, string Host, long SinceUnixMs, Epoch Since)
{
    /// <summary>
    /// Of a server: where its clients look for it when they have lost it. The next process there goes on for them. Empty: it has none.
    /// </summary>
    public string Place { get; init; } = "";

    /// <summary>Whether other processes may write at the same time.</summary>
    public bool Shares { get; init; }

    public bool IsAt(string place) => place.Length > 0 && Place == place;

    public bool Is(string entity, ulong incarnation) => Incarnation == incarnation && Entity == entity;

    public override string ToString() => Host.Length > 0 ? $"{Entity}:{Incarnation} on {Host}" : $"{Entity}:{Incarnation}";
}
