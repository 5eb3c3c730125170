# Lists each command under the last "##@ Heading" above it. A heading may stand in several places.
/^##@ / {
  heading = substr($0, 5)
  if (!(heading in commands)) headings[++count] = heading
}
/^[a-z-]+:.*##/ {
  name = substr($0, 1, index($0, ":") - 1)
  sub(/.*##\*? */, "")
  commands[heading] = commands[heading] sprintf("  %-19s %s\n", name, $0)
}
END { for (n = 1; n <= count; n++) printf "%s\n%s\n", headings[n], commands[headings[n]] }
