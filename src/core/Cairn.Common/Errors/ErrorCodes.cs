using System.Text;

namespace Cairn;

/// <summary>Converts error codes to and from their printed and numeric forms.</summary>
public static class ErrorCodes
{
    /// <summary>Returns the printed name, such as <c>POOL_NOT_FOUND</c>.</summary>
    public static string GetName(this ErrorCode code)
    {
        var name = new StringBuilder();
        foreach (char letter in code.ToString())
        {
            bool startsNewWord = name.Length > 0 && char.IsUpper(letter);
            if (startsNewWord)
            {
                name.Append('_');
            }

            name.Append(char.ToUpperInvariant(letter));
        }

        return name.ToString();
    }

    /// <summary>
    /// Formats an error as the command lines print it: the message, followed by the code in brackets.
    /// </summary>
    public static string Format(this ErrorCode code, string message) => $"{message} [{code.GetName()}]";

    /// <summary>
    /// Returns the code with this number, or null if the sender set none or is newer than this program.
    /// </summary>
    public static ErrorCode? FromNumber(uint number) => Enum.IsDefined((ErrorCode)number) ? (ErrorCode)number : null;

    /// <summary>Returns the code with this printed name, or null if there is none.</summary>
    public static ErrorCode? FromName(string? name)
    {
        string? memberName = name?.Replace("_", "", StringComparison.Ordinal);
        if (!Enum.TryParse(memberName, ignoreCase: true, out ErrorCode code))
        {
            return null;
        }

        // The parser ignored case and underscores, but only the exact printed name is accepted.
        return code.GetName() == name ? code : null;
    }
}
