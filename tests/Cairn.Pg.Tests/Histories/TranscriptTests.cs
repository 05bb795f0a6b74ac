using System.Runtime.CompilerServices;

namespace Cairn.Pg.Tests.Histories;

/// <summary>
/// The <c>*.txt</c> files next to this one show the messages between the replicas of a PG step by step. They document
/// the protocol and show how a change affects it. Set <c>CAIRN_REWRITE_HISTORIES=1</c> to regenerate them.
/// </summary>
public sealed class TranscriptTests
{
    public static TheoryData<string> Names =>
        [
            .. Directory
                .EnumerateFiles(GetDirectory(), "*.txt")
                .Select(static p => Path.GetFileNameWithoutExtension(p))
                .Order(StringComparer.Ordinal),
        ];

    [Theory]
    [MemberData(nameof(Names))]
    public void A_history_matches_its_transcript(string name)
    {
        string path = Path.Combine(GetDirectory(), name + ".txt");
        string expected = File.ReadAllText(path);
        string actual = HistoryScript.Run(expected);
        if (Environment.GetEnvironmentVariable("CAIRN_REWRITE_HISTORIES") == "1")
        {
            File.WriteAllText(path, actual);
        }
        else
        {
            Assert.Equal(expected, actual);
        }
    }

    private static string GetDirectory([CallerFilePath] string here = "") => Path.GetDirectoryName(here)!;
}
