using System.Reflection;
using System.Text;
using System.Text.RegularExpressions;
using Microsoft.CodeAnalysis;
using Microsoft.CodeAnalysis.CSharp;

namespace Cairn.Client.Tests.Border;

/// <summary>The examples of the READMEs, typed into a program that references the library alone, work.</summary>
public sealed partial class ReadmeTests
{
    [Theory]
    [InlineData("README.md", "hello")]
    [InlineData("src/client/Cairn.Client/README.md", "hello!")]
    public async Task The_example_compiles_against_the_library_alone_and_runs(string page, string greeting)
    {
        await using ClientWorld world = new();
        DirectoryInfo folder = Directory.CreateTempSubdirectory("cairn-readme-");
        try
        {
            string conf = Path.Combine(folder.FullName, "cairn.conf");
            string film = Path.Combine(folder.FullName, "film.mkv");
            File.WriteAllText(
                conf,
                $"[global]\nfsid = {world.Cluster.Map.Fsid}\nmon_host = {world.Monitor.Address}\ntls_dir = {world.Cluster.TlsDirectory}\n");
            File.WriteAllBytes(film, new byte[5 << 20]);
            string example = Example().Match(File.ReadAllText(Path.Combine(Root(), page))).Groups[1].Value;
            string program = Directive().Replace(example, "")
                .Replace("Discover(", "FromFile(\"/etc/cairn/cairn.conf\", ", StringComparison.Ordinal)
                .Replace("/etc/cairn/cairn.conf", conf, StringComparison.Ordinal)
                .Replace("\"mine\"", "\"data\"", StringComparison.Ordinal)
                .Replace("film.mkv\")", $"{film}\")", StringComparison.Ordinal);
            Task run = (Task)Compile(program).EntryPoint!.DeclaringType!
                .GetMethod("<Main>$", BindingFlags.Static | BindingFlags.NonPublic)!
                .Invoke(null, [Array.Empty<string>()])!;
            await run.WaitAsync(Hang.Limit);
            Assert.Equal(greeting, Encoding.UTF8.GetString(await world.Cluster.Pool.ReadAsync("greeting")));
        }
        finally
        {
            folder.Delete(recursive: true);
        }
    }

    private static Assembly Compile(string program)
    {
        string usings = string.Concat(
            ((string[])["System", "System.IO", "System.Threading.Tasks"]).Select(static n => $"global using {n};\n"));
        // As an application has them: the framework, the library, and the logger that it takes.
        IEnumerable<string> references = ((string)AppContext.GetData("TRUSTED_PLATFORM_ASSEMBLIES")!).Split(':')
            .Where(static p => Path.GetFileName(p) is var name
                && (name.StartsWith("System.", StringComparison.Ordinal)
                    || name is "Cairn.Client.dll" or "Microsoft.Extensions.Logging.Abstractions.dll"));
        CSharpCompilation compilation = CSharpCompilation.Create(
            "Readme",
            [CSharpSyntaxTree.ParseText(usings), CSharpSyntaxTree.ParseText(program)],
            references.Select(static p => MetadataReference.CreateFromFile(p)),
            new CSharpCompilationOptions(OutputKind.ConsoleApplication));
        using MemoryStream image = new();
        Assert.Empty(compilation.Emit(image).Diagnostics.Where(static d => d.Severity >= DiagnosticSeverity.Warning));
        return Assembly.Load(image.ToArray());
    }

    private static string Root()
    {
        string folder = AppContext.BaseDirectory;
        while (!File.Exists(Path.Combine(folder, "Cluster.sln")))
        {
            folder = Path.GetDirectoryName(folder)!;
        }

        return folder;
    }

    [GeneratedRegex("```csharp\n(.*?)```", RegexOptions.Singleline)]
    private static partial Regex Example();

    // "#:project", which only 'dotnet run hello.cs' reads.
    [GeneratedRegex("^#:.*\n", RegexOptions.Multiline)]
    private static partial Regex Directive();
}
