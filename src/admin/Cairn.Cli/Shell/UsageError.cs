namespace Cairn.Cli.Shell;

/// <summary>The reasons why a command line cannot be run.</summary>
/// <param name="Messages">The error messages.</param>
/// <param name="CommandPath">The command whose help the user should read, such as "cairn osd".</param>
internal sealed record UsageError(IReadOnlyList<string> Messages, string CommandPath);
