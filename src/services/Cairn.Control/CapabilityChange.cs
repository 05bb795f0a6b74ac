using Cairn.Maps.Commands;

namespace Cairn.Control;

/// <summary>The grants that one command has given to a client, and taken from it.</summary>
/// <remarks>
/// After a pool was renamed, these are the grants that have begun or ceased to apply to it. Their text is unchanged.
/// </remarks>
/// <param name="Client">The client's name, such as client.app.</param>
public sealed record CapabilityChange(string Client, GrantList Added, GrantList Removed)
{
    /// <summary>Returns one line for each grant, such as <c>client.app gains osd 'allow r pool=data'</c>.</summary>
    public IEnumerable<string> FormatLines() => [.. Format("gains", Added), .. Format("loses", Removed)];

    internal static IReadOnlyList<CapabilityChange> From(CommandResult result) =>
        result.Capabilities is null ? [] : [.. result.Capabilities.Clients.Select(From)];

    private static CapabilityChange From(CapabilityDelta delta)
    {
        GrantList added = new([.. delta.AddedMon], [.. delta.AddedOsd]);
        GrantList removed = new([.. delta.RemovedMon], [.. delta.RemovedOsd]);
        return new CapabilityChange(delta.Entity, added, removed);
    }

    private IEnumerable<string> Format(string verb, GrantList grants) =>
        [
            .. grants.Mon.Select(grant => $"{Client} {verb} mon '{grant}'"),
            .. grants.Osd.Select(grant => $"{Client} {verb} osd '{grant}'"),
        ];
}

/// <summary>Clauses of capabilities, such as <c>allow r pool=data</c>.</summary>
public sealed record GrantList(IReadOnlyList<string> Mon, IReadOnlyList<string> Osd);
