using System.Text.RegularExpressions;

namespace Cairn.TestSupport;

/// <summary>
/// Asserts an error's code, and the data that its message must mention (names, numbers, commands), but not its wording.
/// </summary>
internal static class ErrorAssert
{
    public static void Is(ErrorCode expected, ErrorCode? actual, string? message, params string[] mentions)
    {
        Assert.True(expected == actual, $"expected {expected}, got {actual}: {message}");
        Mentions(message, mentions);
    }

    /// <remarks>
    /// The exceptions of the client libraries have only the code's name, and not every test project references them.
    /// </remarks>
    public static void Is(ErrorCode expected, Exception error, params string[] mentions)
    {
        ErrorCode? actual = (error as IHasErrorCode)?.Code;
        if (actual is null)
        {
            string? name = error.GetType().GetProperty("Code")?.GetValue(error) as string;
            actual = ErrorCodes.FromName(name);
        }

        Is(expected, actual, error.Message, mentions);
    }

    /// <summary>Asserts that the output of a program contains the error.</summary>
    public static void Printed(ErrorCode expected, string output, params string[] mentions) =>
        Mentions(output, [$"[{expected.GetName()}]", .. mentions]);

    /// <summary>A number matches only as a complete number: "3" is not found in "13".</summary>
    public static void Mentions(string? message, params string[] mentions)
    {
        foreach (string text in mentions)
        {
            string before = char.IsDigit(text[0]) ? @"(?<!\d)" : "";
            string after = char.IsDigit(text[^1]) ? @"(?!\d)" : "";
            Assert.Matches(before + Regex.Escape(text) + after, message);
        }
    }
}
