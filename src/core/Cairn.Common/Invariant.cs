using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;

namespace Cairn.Common;

/// <summary>
/// Assertions that are also checked in Release builds. A misbehaving OSD must stop, because the cluster can recover
/// from a down OSD but not from an incorrect one.
/// </summary>
public static class Invariant
{
    /// <exception cref="InvariantException"><paramref name="condition"/> is false, which indicates a bug.</exception>
    public static void Require(
        [DoesNotReturnIf(false)] bool condition,
        string? message = null,
        [CallerArgumentExpression(nameof(condition))] string expression = ""
    )
    {
        if (!condition)
        {
            Fail(message, expression);
        }
    }

    /// <inheritdoc cref="Require(bool, string?, string)"/>
    public static void Require(
        [DoesNotReturnIf(false)] bool condition,
        [InterpolatedStringHandlerArgument(nameof(condition))] ref AssertionMessageHandler message,
        [CallerArgumentExpression(nameof(condition))] string expression = ""
    )
    {
        if (!condition)
        {
            Fail(message.ToStringAndClear(), expression);
        }
    }

    [DoesNotReturn]
    private static void Fail(string? message, string expression) =>
        throw new InvariantException(
            message is null ? $"assertion failed: {expression}" : $"{message} (assertion failed: {expression})"
        );
}

/// <summary>
/// Signals a bug. It stops an OSD. In a service, it fails the request or the job, and is logged as an error.
/// </summary>
public sealed class InvariantException(string message) : Exception(message);
