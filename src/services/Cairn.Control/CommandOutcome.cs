using System.Text.Json.Serialization;
using Cairn.Maps.Commands;

namespace Cairn.Control;

/// <summary>The result of a change.</summary>
/// <param name="Message">A sentence that describes the change. May be empty.</param>
/// <param name="Epoch">The map epoch that contains the change.</param>
/// <param name="Osd">The ID of the OSD that was created, if any.</param>
/// <param name="Pool">The ID of the pool that was created, if any.</param>
public sealed record CommandOutcome(string Message, uint Epoch, int? Osd, long? Pool)
{
    /// <summary>The grants that the change has added or removed, by client.</summary>
    /// <remarks>
    /// It is not serialized, because a program prints the changes of all steps of a workflow together.
    /// </remarks>
    [JsonIgnore]
    public IReadOnlyList<CapabilityChange> CapabilityChanges { get; init; } = [];

    internal static CommandOutcome From(CommandResult result)
    {
        int? osd = result.Osd < 0 ? null : result.Osd;
        long? pool = result.Pool < 0 ? null : result.Pool;
        return new CommandOutcome(result.Message, result.Epoch, osd, pool)
        {
            CapabilityChanges = CapabilityChange.From(result),
        };
    }
}
