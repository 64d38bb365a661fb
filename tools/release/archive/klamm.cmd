@"%~dp0python\python.exe" -m klamm %*
