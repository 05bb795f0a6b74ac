namespace Cairn.Architecture.Tests.Documents;

public sealed class LinkTests
{
    public static TheoryData<string> Pages => [.. MarkdownPage.All.Select(static p => p.Path)];

    [Theory]
    [MemberData(nameof(Pages))]
    public void Every_link_in_a_document_points_to_an_existing_file_and_heading(string path)
    {
        MarkdownPage markdownPage = MarkdownPage.Get(path);
        Assert.All(markdownPage.Links, link =>
        {
            string[] parts = link.Split('#');
            string file = parts[0];
            string? heading = parts.Length > 1 ? parts[1] : null;
            string target =
                file.Length == 0
                    ? path
                    : Path.GetRelativePath(
                        ProjectFile.Root,
                        Path.Combine(ProjectFile.Root, Path.GetDirectoryName(path)!, file)
                    );
            Assert.True(
                File.Exists(Path.Combine(ProjectFile.Root, target))
                    || Directory.Exists(Path.Combine(ProjectFile.Root, target)),
                $"{path} links to {link}, which does not exist"
            );
            Assert.True(
                heading is null || MarkdownPage.Get(target).Anchors.Contains(heading),
                $"{path} links to {link}, but that heading does not exist"
            );
        });
    }

    [Fact]
    public void Every_user_document_is_reachable_from_the_README()
    {
        HashSet<string> reached = ["README.md"];
        Queue<string> open = new(reached);
        while (open.TryDequeue(out string? path))
        {
            foreach (
                string link in MarkdownPage
                    .Get(path)
                    .Links.Select(static l => l.Split('#')[0])
                    .Where(static l => l.EndsWith(".md", StringComparison.Ordinal))
            )
            {
                string target = Path.GetRelativePath(
                    ProjectFile.Root,
                    Path.Combine(ProjectFile.Root, Path.GetDirectoryName(path)!, link)
                );
                if (reached.Add(target))
                {
                    open.Enqueue(target);
                }
            }
        }

        Assert.Empty(
            MarkdownPage
                .All.Select(static p => p.Path)
                .Where(static p => p.StartsWith("docs/", StringComparison.Ordinal))
                .Except(reached)
        );
    }
}
