using System.Collections.Immutable;

namespace Cairn.Monitor.State.Safety;

/// <summary>The answer to whether an action is safe now.</summary>
/// <param name="Objection">The reason against it, in one sentence. It is null if the action is safe.</param>
/// <param name="Detail">One line for each thing that is affected.</param>
public sealed record Verdict(string? Objection, ImmutableArray<string> Detail)
{
    /// <summary>The code of the reason, or null if the action is safe.</summary>
    public ErrorCode? Code { get; init; }

    public static Verdict Yes { get; } = new(null, []);

    public static Verdict No(ErrorCode code, string objection, params ImmutableArray<string> detail) =>
        new(objection, detail) { Code = code };
}
