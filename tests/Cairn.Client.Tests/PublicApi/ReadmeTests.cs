using System.Reflection;
using System.Text;
using System.Text.RegularExpressions;
using Microsoft.CodeAnalysis;
using Microsoft.CodeAnalysis.CSharp;

namespace Cairn.Client.Tests.PublicApi;

/// <summary>Checks that the README examples work in an application that references only the library.</summary>
public sealed partial class ReadmeTests
{
    [Theory]
    [InlineData("README.md", "hello")]
    [InlineData("src/client/Cairn.Client/README.md", "hello!")]
    public async Task The_example_compiles_against_only_the_library_and_runs(string page, string greeting)
    {
        await using ClientFixture world = new();
        DirectoryInfo directory = Directory.CreateTempSubdirectory("cairn-readme-");
        try
        {
            string conf = Path.Combine(directory.FullName, "cairn.conf");
            string film = Path.Combine(directory.FullName, "film.mkv");
            File.WriteAllText(
                conf,
                $"[global]\nfsid = {world.Cluster.Map.Fsid}\nmon_host = {world.Monitor.Address}\ntls_dir = {world.Cluster.TlsDirectory}\n"
            );
            File.WriteAllBytes(film, new byte[5 << 20]);
            string example = Example()
                .Match(File.ReadAllText(Path.Combine(FindRepositoryRoot(), page)))
                .Groups[1]
                .Value;
            string program = DirectiveRegex()
                .Replace(example, "")
                .Replace("Discover(", "FromFile(\"/etc/cairn/cairn.conf\", ", StringComparison.Ordinal)
                .Replace("/etc/cairn/cairn.conf", conf, StringComparison.Ordinal)
                .Replace("\"mine\"", "\"data\"", StringComparison.Ordinal)
                .Replace("film.mkv\")", $"{film}\")", StringComparison.Ordinal);
            Task run = (Task)
                Compile(program)
                    .EntryPoint!.DeclaringType!.GetMethod("<Main>$", BindingFlags.Static | BindingFlags.NonPublic)!
                    .Invoke(null, [Array.Empty<string>()])!;
            await run.WaitAsync(Hang.Limit);
            Assert.Equal(greeting, Encoding.UTF8.GetString(await world.Cluster.Pool.ReadAsync("greeting")));
        }
        finally
        {
            directory.Delete(recursive: true);
        }
    }

    private static Assembly Compile(string program)
    {
        string usings = string.Concat(
            ((string[])["System", "System.IO", "System.Threading.Tasks"]).Select(static n => $"global using {n};\n")
        );

        IEnumerable<string> references = ((string)AppContext.GetData("TRUSTED_PLATFORM_ASSEMBLIES")!)
            .Split(':')
            .Where(IsReferencedByApplications);
        CSharpCompilation compilation = CSharpCompilation.Create(
            "Readme",
            [CSharpSyntaxTree.ParseText(usings), CSharpSyntaxTree.ParseText(program)],
            references.Select(static p => MetadataReference.CreateFromFile(p)),
            new CSharpCompilationOptions(OutputKind.ConsoleApplication)
        );
        using MemoryStream image = new();
        Assert.Empty(compilation.Emit(image).Diagnostics.Where(static d => d.Severity >= DiagnosticSeverity.Warning));
        return Assembly.Load(image.ToArray());
    }

    /// <summary>An application references the framework, the library and its logging abstractions.</summary>
    private static bool IsReferencedByApplications(string path)
    {
        string name = Path.GetFileName(path);
        return name.StartsWith("System.", StringComparison.Ordinal)
            || name is "Cairn.Client.dll" or "Microsoft.Extensions.Logging.Abstractions.dll";
    }

    private static string FindRepositoryRoot()
    {
        string directory = AppContext.BaseDirectory;
        while (!File.Exists(Path.Combine(directory, "Cluster.sln")))
        {
            directory = Path.GetDirectoryName(directory)!;
        }

        return directory;
    }

    [GeneratedRegex("```csharp\n(.*?)```", RegexOptions.Singleline)]
    private static partial Regex Example();

    // Matches "#:project", which only 'dotnet run hello.cs' understands.
    [GeneratedRegex("^#:.*\n", RegexOptions.Multiline)]
    private static partial Regex DirectiveRegex();
}
