namespace Cairn.InProcess;

/// <summary>The exit code and the output of a <c>cairn</c> command.</summary>
public sealed record CliResult(int ExitCode, string Output, string Error);
