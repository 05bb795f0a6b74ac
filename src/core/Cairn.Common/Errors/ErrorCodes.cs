namespace Cairn;

/// <summary>Converts error codes to and from their printed and numeric forms.</summary>
public static class ErrorCodes
{
    /// <summary>Returns the printed name, such as <c>POOL_NOT_FOUND</c>.</summary>
    public static string GetName(this ErrorCode code) =>
        string.Concat(
            code.ToString().Select(static (c, i) => i > 0 && char.IsUpper(c) ? $"_{c}" : $"{char.ToUpperInvariant(c)}")
        );

    /// <summary>
    /// Formats an error as the command lines print it: the message, followed by the code in brackets.
    /// </summary>
    public static string Format(this ErrorCode code, string message) => $"{message} [{code.GetName()}]";

    /// <summary>
    /// Returns the code with this number, or null if the sender set none or is newer than this program.
    /// </summary>
    public static ErrorCode? FromNumber(uint number) => Enum.IsDefined((ErrorCode)number) ? (ErrorCode)number : null;

    /// <summary>Returns the code with this printed name, or null if there is none.</summary>
    public static ErrorCode? FromName(string? name) =>
        Enum.TryParse(name?.Replace("_", "", StringComparison.Ordinal), ignoreCase: true, out ErrorCode code)
        && code.GetName() == name
            ? code
            : null;
}
