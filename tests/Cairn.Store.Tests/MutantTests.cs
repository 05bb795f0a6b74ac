using System.Text.RegularExpressions;

namespace Cairn.Store.Tests;

/// <summary>
/// Checks that the mutants in <c>mutants/*.patch</c> still apply. <c>scripts/soak store-mutants</c> requires the other
/// tests to detect each of them. A change to the code under a mutant must also update its patch.
/// </summary>
public sealed class MutantTests
{
    private static readonly string Root = FindRoot();

    public static TheoryData<string> Names =>
        [
            .. Directory
                .GetFiles(PatchDirectory, "*.patch")
                .Select(p => Path.GetFileNameWithoutExtension(p))
                .Order(StringComparer.Ordinal),
        ];

    private static string PatchDirectory => Path.Combine(Root, "tests", "Cairn.Store.Tests", "mutants");

    [Theory]
    [MemberData(nameof(Names))]
    public void Each_mutant_patch_still_applies(string name)
    {
        string source = "";
        int hunks = 0;
        string patch = File.ReadAllText(Path.Combine(PatchDirectory, name + ".patch"));
        foreach (string part in Regex.Split(patch, "^(?=--- a/|@@ )", RegexOptions.Multiline).Skip(1))
        {
            if (Regex.Match(part, @"^--- a/(\S+)") is { Success: true } file)
            {
                source = File.ReadAllText(Path.Combine(Root, file.Groups[1].Value));
                continue;
            }

            IEnumerable<string> old = part.TrimEnd('\n')
                .Split('\n')
                .Skip(1)
                .Where(static line => !line.StartsWith('+'))
                .Select(static line => line.Length > 0 ? line[1..] : line);
            // The context must match exactly once; otherwise the patch could apply in the wrong place.
            Assert.Equal(2, source.Split(string.Join('\n', old)).Length);
            hunks++;
        }

        Assert.True(hunks > 0, $"{name}.patch changes nothing");
    }

    private static string FindRoot()
    {
        string? directory = AppContext.BaseDirectory;
        while (directory is not null && !File.Exists(Path.Combine(directory, "Cluster.sln")))
        {
            directory = Path.GetDirectoryName(directory);
        }

        return directory
            ?? throw new InvalidOperationException(
                $"Cluster.sln not found in any parent of {AppContext.BaseDirectory}"
            );
    }
}
