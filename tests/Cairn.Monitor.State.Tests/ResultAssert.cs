using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Tests;

/// <summary>Assertions about the results of changes to the monitor state.</summary>
internal static class ResultAssert
{
    /// <summary>Asserts the error code as a client receives it, and the data that the message must mention.</summary>
    public static void Is(ErrorCode expected, ChangeResult result, params string[] mentions) =>
        ErrorAssert.Is(expected, ChangeResult.FromWire(result.ToWire()).Code, result.Message, mentions);
}
