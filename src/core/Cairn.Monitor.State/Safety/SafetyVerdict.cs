using System.Collections.Immutable;

namespace Cairn.Monitor.State.Safety;

/// <summary>The result of a check of whether an action is currently safe.</summary>
/// <param name="Reason">The reason why the action is unsafe, in one sentence, or null if it is safe.</param>
/// <param name="Detail">One line for each affected item.</param>
public sealed record SafetyVerdict(string? Reason, ImmutableArray<string> Detail)
{
    /// <summary>The code of the reason, or null if the action is safe.</summary>
    public ErrorCode? Code { get; init; }

    public static SafetyVerdict Safe { get; } = new(null, []);

    public static SafetyVerdict CreateUnsafe(ErrorCode code, string reason, params ImmutableArray<string> detail) =>
        new(reason, detail) { Code = code };
}
