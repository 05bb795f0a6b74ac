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
    public static Gen<string> Of(string original, int edge = int.MaxValue)
    {
        Gen<Edit> edit = Gen.Select(
            Gen.Int[0, Math.Min(edge, original.Length)],
            Gen.Bool,
            Gen.Int[0, 6],
            Pick(Tokens),
            static (distance, isFromStart, removed, inserted) => new Edit(distance, isFromStart, removed, inserted)
        );
        return edit.Array[1, 3].Select(edits => edits.Aggregate(original, static (text, next) => next.ApplyTo(text)));
    }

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

    /// <summary>Replaces some characters with a token, at a distance from the start or the end of a text.</summary>
    private sealed record Edit(int Distance, bool IsFromStart, int RemovedChars, string Inserted)
    {
        public string ApplyTo(string text)
        {
            int position = IsFromStart ? Distance : text.Length - Distance;
            int start = Math.Clamp(position, 0, text.Length);
            int end = Math.Min(start + RemovedChars, text.Length);
            return text[..start] + Inserted + text[end..];
        }
    }
}
