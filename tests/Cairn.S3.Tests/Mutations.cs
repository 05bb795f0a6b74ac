using CsCheck;

namespace Cairn.S3.Tests;

/// <summary>A mutation fuzzer for text.</summary>
internal static class Mutations
{
    private static readonly string[] Tokens =
    [
        "",
        "\r\n",
        "\n",
        "\0",
        "-1",
        "0",
        "9223372036854775807",
        "ffffffffffffffff",
        "%",
        "%00",
        "%ff",
        "/",
        "..",
        "&",
        "=",
        ":",
        ";",
        ",",
        "*",
        "\"",
        "{",
        "}",
        "[",
        "]",
        "null",
        "{}",
        "[]",
        "<",
        ">",
        "&#0;",
        "&#xD800;",
        "\\ud800",
        "<a/>",
        "<![CDATA[x]]>",
        "\u00ff",
        " ",
    ];

    public static Gen<string> Pick(params string[] choices) => Gen.Int[0, choices.Length - 1].Select(i => choices[i]);

    /// <param name="edge">Changes are at most this far from the start or the end.</param>
    public static Gen<string> Of(string original, int edge = int.MaxValue) =>
        Gen.Select(Gen.Int[0, Math.Min(edge, original.Length)], Gen.Bool, Gen.Int[0, 6], Pick(Tokens))
            .Array[1, 3]
            .Select(edits => edits.Aggregate(original, static (text, edit) =>
                {
                    int at = Math.Clamp(edit.Item2 ? edit.Item1 : text.Length - edit.Item1, 0, text.Length);
                    return text[..at] + edit.Item4 + text[Math.Min(at + edit.Item3, text.Length)..];
                }));

    /// <summary>Any exception other than an S3 error for the client fails the test.</summary>
    public static void RunUnlessRefused(Action action)
    {
        try
        {
            action();
        }
        catch (S3Exception e)
        {
            Assert.NotEqual(500, e.HttpStatus);
        }
    }
}
