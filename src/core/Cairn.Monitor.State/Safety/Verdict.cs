using System.Collections.Immutable;

namespace Cairn.Monitor.State.Safety;

/// <summary>The answer to whether an action is safe now.</summary>
/// <param name="Objection">The reason against it, in one sentence. It is null if the action is safe.</param>
/// <param name="Detail">One line for each thing that is affected.</param>
public sealed record Verdict(string? Objection, ImmutableArray<string> Detail)
{
    public static Verdict Yes { get; } = new(null, []);

    public static Verdict No(string objection, params ImmutableArray<string> detail) => new(objection, detail);
}
