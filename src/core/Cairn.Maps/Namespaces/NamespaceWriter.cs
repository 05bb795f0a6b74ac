namespace Cairn.Maps.Namespaces;

/// <summary>A client's process that may write a namespace.</summary>
/// <param name="Entity">"client.host1".</param>
/// <param name="Incarnation">A random number that the process chose at its start. A restart changes it.</param>
/// <param name="Host">The host that the process says it runs on. This is only for display.</param>
/// <param name="SinceUnixMs">The time by the monitors' wall clock. This is only for display.</param>
/// <param name="Since">
/// Only requests sent with a map of this epoch or later count. So taking a namespace again also fences the process's own earlier requests.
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
